// SPDX-License-Identifier: Apache-2.0

import MeshClient
import MeshCore
import MeshCrypto
import MeshSetup
import MeshTrust

/// The servers of a fleet file. A second ticket for a name needs consent, because it could replace
/// a running server. No step removes a member, because that could discard its unsent records.
struct ServerSection: FleetSection {
    /// A member, or the holder of an unused ticket.
    private struct Server {
        let site: String
        let node: String
        /// Nil if the key directory has not kept the details of the ticket.
        let isCentral: Bool?
        let ticket: Ticket?
    }

    private let mesh: ManagedMesh
    private let folder: TicketFolder
    /// By `SITE/NAME`, as is `servers`.
    private let newestTickets: [String: IssuedTicket]
    private var servers: [String: Server] = [:]
    /// Without a centre, every ticket counts as unused.
    private let unused: [IssuedTicket]
    private let issuedSeeds: [[UInt8]: [String]]
    private var isSharded: Bool = false

    init(observing mesh: ManagedMesh) async throws {
        self.mesh = mesh
        folder = TicketFolder(path: mesh.out + "/tickets")
        let issued: [IssuedTicket] = try mesh.keys.issuedTickets()
        newestTickets = issued.newestByServer
        issuedSeeds = try TicketSeeds(folder: mesh.keys).bySerial()
        if let client = mesh.client {
            let states = try await IssuedTickets(mesh.keys, client)
            unused = issued.filter { states.state(of: $0) == .unused }
            isSharded = try await client.status().centre != nil
        } else {
            unused = issued
        }
        let bodies: [[UInt8]: Ticket] = try TicketBodies(folder: mesh.keys).bySerial()
        for entry in unused where newestTickets[entry.server]?.serial == entry.serial {
            let ticket: Ticket? = bodies[entry.serial]
            servers[entry.server] = Server(
                site: entry.site, node: entry.node, isCentral: ticket?.isCentral, ticket: ticket)
        }
        for member in mesh.servers {
            servers[member.name] = Server(
                site: member.site, node: member.node, isCentral: member.isCentral,
                ticket: newestTickets[member.name].flatMap { bodies[$0.serial] })
        }
    }

    func export(into file: inout FleetFile) {
        for server in servers.values {
            var site: FleetFile.Site = file.sites[server.site] ?? FleetFile.Site()
            site.servers[server.node] = site.servers[server.node] ?? FleetFile.Level()
            if server.isCentral == true { site.isCentral = true }
            if server.ticket?.needsApproval == true { site.needsApproval = true }
            file.sites[server.site] = site
        }
        for (name, server) in servers.sortedByKey
        where server.isCentral == false && file.sites[server.site]?.isCentral == true {
            Console.warn("\(name) is not central, but would be in a mesh made from this file")
        }
    }

    func steps(toward file: FleetFile) async throws -> [FleetStep] {
        try checkRoles(in: file)
        var orders: [TicketOrder] = []
        var staged: [String] = []
        var existing: [TicketOrder] = []
        for order in self.orders(in: file) {
            switch (servers[order.server], newestTickets[order.server]) {
            case (nil, nil)
            where mesh.memory.hasIssuedTicket(of: order.server, askedBy: mesh.origin):
                mesh.leaveUnresolved(
                    "\(order.server) is not a member, and another key directory has issued its ticket, or was interrupted; if you have none, run: meshctl ticket create"
                )
            case (nil, nil): orders.append(order)
            case (nil, _?):
                mesh.leaveUnresolved(
                    "\(order.server) has left or was revoked; remove it from the file, or run: meshctl replace \(order.server)"
                )
            case (_?, let ticket?) where try folder.hasStaged(ticket): staged.append(order.server)
            default: existing.append(order)
            }
        }
        for order in orders { try check(order, in: file) }
        if orders.contains(where: { !$0.isCentral && $0.seeds.isEmpty }) {
            Console.notice(
                "warning: the file has no 'seeds', so a new site finds the centre only on its own LAN"
            )
        }
        let addition = FleetStep(
            .add, (staged + orders.map(\.server)).map { "server \($0)" },
            warnings: try SimilarNames.warnings(of: orders, folder: mesh.keys)
        ) {
            for server in staged { try folder.file(of: server).commit() }
            guard !orders.isEmpty else { return }
            try SecretFile.createFolder(folder.path)
            _ = try mesh.keys.makeTickets(
                orders, to: folder.files(for: orders), fleet: mesh.state, provisions: true)
            Console.report("tickets written to \(folder.path): \(orders.count)")
        }
        let reissued: FleetStep = try reissue(among: existing, in: file)
        let authority: [FleetStep] =
            orders.isEmpty && reissued.subjects.isEmpty
            ? [] : try await AuthorityPlan(for: file).creation(in: mesh)
        return authority + [addition, reissued] + removals(toward: file)
    }

    /// Replaces the unused tickets in the folder with which a host could not reach the centre. It
    /// cancels none, because that would expel a host that has joined offline.
    private func reissue(among candidates: [TicketOrder], in file: FleetFile) throws -> FleetStep {
        let root: RootDocument = try mesh.keys.root()
        let serials: Set<[UInt8]> = Set(unused.map(\.serial))
        let members: Set<String> = Set(mesh.servers.map(\.name))
        var orders: [TicketOrder] = []
        var subjects: [String] = []
        for order in candidates where !members.contains(order.server) {
            guard let entry = newestTickets[order.server], serials.contains(entry.serial) else {
                continue
            }
            // One right seed is enough, because the centre then sends the others.
            let lacksSeeds: Bool =
                !file.seeds.isEmpty && !order.seeds.isEmpty
                && !issuedSeeds[entry.serial, default: []].contains(where: order.seeds.contains)
            guard lacksSeeds || root.version > 1, let old = try folder.contents(of: entry) else {
                continue
            }
            let isRetired: Bool =
                root.status(of: old.enrolKey, as: .enrol, of: old.ticket.body, for: .ticket)
                == .retired
            guard lacksSeeds || isRetired else { continue }
            try check(order, in: file)
            orders.append(order)
            subjects.append(
                "ticket of \(order.server): \(isRetired ? "its key was retired" : "new seeds")")
        }
        let risk: String =
            "hand these tickets out again, but not to a host that has joined: it would be replaced. Give such a host mesh.seeds in its mesh.yaml, or keep its ticket with 'meshctl keys rotate enrol --include'"
        return FleetStep(.change, subjects, risks: [risk]) {
            // The old files stay until they are overwritten, so that an interrupted run resumes.
            _ = try mesh.keys.makeTickets(
                orders, to: orders.map { folder.file(of: $0.server) }, fleet: mesh.state,
                provisions: true)
        }
    }

    /// A file without seeds leaves those of the mesh, which may exist only in earlier tickets.
    private func ticketSeeds(for file: FleetFile) -> [String] {
        let declared: [Address] = file.seeds.isEmpty ? mesh.state.seeds : file.seeds
        guard declared.isEmpty else { return declared.map(\.description) }
        let newestFirst: [Ticket] = servers.values.compactMap(\.ticket)
            .sorted { $1.serial.lexicographicallyPrecedes($0.serial) }
        return newestFirst.filter { !$0.isCentral }.compactMap { issuedSeeds[$0.serial] }.first
            ?? []
    }

    private func orders(in file: FleetFile) -> [TicketOrder] {
        let seeds: [String] = ticketSeeds(for: file)
        let centralCount: Int = file.sites.values.filter(\.isCentral).map(\.servers.count).reduce(
            0, +)
        return file.sites.sortedByKey.flatMap { name, site in
            site.servers.keys.sorted().map { node in
                TicketOrder(
                    site: name, node: node, isCentral: site.isCentral, groups: site.groups,
                    seeds: site.isCentral && centralCount == 1 ? [] : seeds,
                    needsApproval: site.needsApproval)
            }
        }
    }

    private func check(_ order: TicketOrder, in file: FleetFile) throws {
        let line: Int = file.sites[order.site]?.servers[order.node]?.line ?? 0
        if let problem = order.problem { throw FleetFileError(problem, line: line) }
        guard order.isCentral, isSharded else { return }
        throw FleetFileError(
            "the centre is partitioned; add \(order.server) with 'meshctl partition add'",
            line: line)
    }

    private func checkRoles(in file: FleetFile) throws {
        for (name, known) in Dictionary(grouping: servers.values, by: \.site).sortedByKey {
            let roles: [Bool] = known.compactMap(\.isCentral)
            guard let site = file.sites[name], !roles.isEmpty,
                roles.contains(true) != site.isCentral
            else { continue }
            throw FleetFileError(
                "the tickets of '\(name)' say 'central: \(!site.isCentral)', which cannot be changed",
                line: site.level.line)
        }
    }

    /// Cancels the unused tickets of servers that the file does not declare.
    private func removals(toward file: FleetFile) -> [FleetStep] {
        guard let client = mesh.client else { return [] }
        let members: [FleetOverview.Server] = mesh.servers.filter {
            file.sites[$0.site]?.servers[$0.node] == nil
        }
        if !members.isEmpty {
            mesh.leaveUnresolved(
                "members that are not in the file: \(members.names); add them, or remove them with 'meshctl leave', 'revoke' or 'site close'"
            )
        }
        let tickets: [IssuedTicket] = unused.filter { file.sites[$0.site]?.servers[$0.node] == nil }
        let byOwner: [Bool: [IssuedTicket]] = Dictionary(grouping: tickets) {
            mesh.memory.names.contains("server \($0.server)")
        }
        let cancellations: [FleetStep] = [true, false].compactMap { byOwner[$0] }.map { batch in
            FleetStep(
                .remove, batch.map { "ticket \($0.name) of \($0.server)" },
                risks: [TicketCommand.Cancel.risk], names: batch.map { "server \($0.server)" }
            ) {
                try await mesh.keys.cancelUnused(batch, at: client)
            }
        }
        return cancellations + [ticketsElsewhere(omittedBy: file)]
    }

    /// Only the key directory that issued a ticket knows its serial, and can cancel it.
    private func ticketsElsewhere(omittedBy file: FleetFile) -> FleetStep {
        let known: Set<String> = Set(servers.keys).union(newestTickets.keys)
        let omitted: Set<String> = mesh.memory.names.subtracting(file.names)
        let names: [String] = omitted.sorted().filter { name in
            let server = String(name.trimmingPrefix("server "))
            return !known.contains(server)
                && mesh.memory.hasIssuedTicket(of: server, askedBy: mesh.origin)
        }
        for name in names {
            mesh.leaveUnresolved(
                "the ticket of \(name) may still be valid; apply this file with the key directory that issued it"
            )
        }
        return .postponing(names)
    }
}
