// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshContent
import MeshCrypto
import MeshIdentity
import MeshSetup
import MeshTrust

extension KeyDirectory {
    /// Issues a ticket and writes it to a file. A later ticket for the same name supersedes it.
    ///
    /// - Parameter asks: whether to require consent if the name already has a ticket, or the
    ///   file holds another secret.
    func makeTicket(
        _ order: TicketOrder, to out: String, asks: Bool = false, fleet: FleetState = FleetState()
    ) throws {
        let earlier = try issuedTickets().last { $0.site == order.site && $0.node == order.node }
        if asks {
            let repeated: String? = earlier.map {
                "a ticket for \($0.server) was already issued (\(Console.date($0.created))); the host that joins with the new one replaces any server of that name"
            }
            let lost = try DraftFile.risks(ofReplacing: out, with: .ticket(for: order.server))
            try Consent.require([repeated].compactMap(\.self) + lost)
        }
        let flag: String = try channels().contains(UpgradeGate.channel) ? "--upgrades " : ""
        _ = try makeTickets([order], to: [SecretFile(out)], fleet: fleet)
        Console.report(
            "wrote the ticket for \(order.node) at \(order.site) to \(out) (on that host, run: meshctl join \(flag)\(out))"
        )
    }

    /// Issues one ticket for each order. They are recorded in the directory before being returned.
    ///
    /// - Parameters:
    ///   - outputs: a file for each order, or none if the caller uses the tickets itself.
    ///   - fleet: the signed changes, if the caller has newer ones than the directory.
    ///   - provisions: whether a fleet file declares the sites, which the directory then remembers.
    func makeTickets(
        _ orders: [TicketOrder], to outputs: [SecretFile] = [], fleet: FleetState = FleetState(),
        provisions: Bool = false
    ) throws -> [TicketFile] {
        try Sodium.start()
        let root = try root()
        let (enrol, secrets) = (try enrolKey(of: root), try secrets(of: root))
        // The plan of a fleet file has shown these warnings.
        if !provisions { try SimilarNames.warn(of: orders, folder: self) }
        let times = try ticketTimes(orders.count)
        let plain: [TicketFile] = try zip(orders, times).map { order, time in
            try order.issue(at: time, root: root, enrol: enrol, secrets: secrets)
        }
        var declared = try DeclaredSites(in: self, merging: fleet)
        if provisions { try declared.record(orders.map(\.site), in: self) }
        let files: [TicketFile] = try TicketProvisioner(folder: self, declared: declared)
            .provision(plain)
        for (file, output) in zip(files, outputs) { try output.stage(file.text) }
        try TicketSeeds(folder: self).record(files)
        try TicketBodies(folder: self).record(files.map(\.ticket))
        // A repeated command skips the tickets in this list, so it is written after their details.
        try recordIssued(files.map { IssuedTicket($0.ticket) })
        for output in outputs { try output.commit() }
        return files
    }

    /// Allocates increasing timestamps, and saves the last one before any ticket is signed.
    private func ticketTimes(_ count: Int) throws -> [UInt64] {
        let (clock, now) = (SigningClock(.ticket, in: self), SigningClock.now)
        var last: UInt64? = try clock.last()
        var times: [UInt64] = []
        for _ in 0..<count {
            guard let time = Ticket.time(now: now, after: last) else {
                throw Failure(
                    "\(clock.path) holds the largest possible timestamp, so no newer ticket can be created; correct the file"
                )
            }
            times.append(time)
            last = time
        }
        if let first = times.first, first > now + 86_400_000 {
            Console.report(
                "the previous ticket has a timestamp in the future; this ticket gets a later one so that it takes precedence"
            )
        }
        if let last { try clock.record(last) }
        return times
    }
}
