// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshCore
import MeshCrypto
import MeshSetup
import MeshTrust

/// Reports which servers have carried out an erasure (an order to remove keys everywhere).
///
/// The central servers cannot report on a server that they have never seen. To find such servers,
/// this type looks in the operator's key directory for enrolment tickets without a certificate. In
/// the API, `holders` counts the servers and sinks that must erase, and a partition is a shard.
struct ErasureReports {
    private struct Issued {
        let root: RootDocument
        let tickets: [IssuedTicket]
        let ticketsBySerial: [[UInt8]: Ticket]
    }

    private let client: NodeClient
    private var issued: Issued?
    private var unseen = UnseenServers()
    private var isShardMissing: Bool = false
    private var nextRefresh: ContinuousClock.Instant = .now
    /// False if a server that the centre does not know could be missing from the reports.
    private(set) var areTicketsChecked: Bool = false

    /// The key directory is optional, so a failure to check its tickets is only a warning.
    init(_ connection: Connection, keys: KeysOption, skipsTicketCheck: Bool) async throws {
        client = try connection.client()
        if skipsTicketCheck { return }
        try Sodium.start()
        do {
            let folder: KeyDirectory = try keys.unlockedFolder(for: connection)
            issued = Issued(
                root: try folder.root(), tickets: try folder.issuedTickets(),
                ticketsBySerial: try TicketBodies(folder: folder).bySerial())
        } catch { warn(Failure.message(of: error)) }
        guard let issued else { return }
        do {
            if try await client.minimalRoot().meshId == issued.root.meshID.description {
                try await findUnseenServers(issued)
            } else {
                warn("the key directory belongs to another mesh")
            }
        } catch let problem as Problem where [401, 403].contains(problem.status) {
            warn(problem.detail)
        }
    }

    /// Notices the unseen servers that have connected or were removed in the meantime.
    ///
    /// This verifies every certificate, so it is throttled to a tenth of the elapsed time.
    mutating func refresh() async throws {
        let start: ContinuousClock.Instant = .now
        guard let issued, unseen.hasMembers || isShardMissing, start >= nextRefresh else { return }
        try await findUnseenServers(issued)
        nextRefresh = start + start.duration(to: .now) * 10
    }

    func erasure(_ id: String) async throws -> ErasureView {
        var view: ErasureView = try await fetch(
            { try await client.erasure(id) }, ifShardIsDown: { try await $0.erasure(id) })
        unseen.add(to: &view)
        view.ticketsChecked = areTicketsChecked
        return view
    }

    func list() async throws -> ErasureList {
        let report: ErasureList = try await fetch(
            { ErasureList(view: try await client.erasures()) },
            ifShardIsDown: { try await $0.list() })
        var list: ErasuresView = report.view
        // Add the unseen servers to `holders`. All erasures of a scope have the same holders.
        var holderCounts: [String: Int] = [:]
        for (index, view) in list.erasures.enumerated() {
            if holderCounts[view.scope] == nil, unseen.hasMembers(holding: view.scope) {
                holderCounts[view.scope] = try await erasure(view.id).holders
            }
            list.erasures[index].holders = max(view.holders, holderCounts[view.scope] ?? 0)
            list.erasures[index].ticketsChecked = areTicketsChecked
        }
        list.erasures = list.erasures.filter { !$0.isComplete } + list.erasures.filter(\.isComplete)
        return ErasureList(view: list, missing: report.missing)
    }

    private func fetch<Report>(
        _ complete: () async throws -> Report,
        ifShardIsDown partial: (PartialErasures) async throws -> Report
    ) async throws -> Report {
        do { return try await complete() } catch let problem as Problem
            where problem.code == ErrorCode.partitionUnavailable.rawValue
        {
            return try await partial(
                PartialErasures(partitions: PartitionClients(allowingGaps: client.quiet)))
        }
    }

    /// Collects the certificates of each reachable shard, and finds the tickets without one.
    private mutating func findUnseenServers(_ issued: Issued) async throws {
        let clients = try await PartitionClients(allowingGaps: client.quiet)
        let issuedSerials: Set<[UInt8]> = Set(issued.tickets.map(\.serial))
        var partitions: [UnseenServers.Partition] = []
        areTicketsChecked = true
        let missing: [MissingRange] = try await clients.forEachReachable { shard, range in
            let texts: [String] = try await shard.allCertificates().certificates
            let certificates: [Certificate] = texts.compactMap { Hex.decode($0) }
                .compactMap {
                    try? Certificate(decoding: $0, root: issued.root, waiving: .trustedKey)
                }
            if certificates.count < texts.count
                || certificates.contains(where: {
                    $0.isTrusted && !issuedSerials.contains($0.ticket.serial)
                })
            {
                warn("the key directory lacks some tickets (run: meshctl keys refresh)")
            }
            partitions.append(.init(range: range, certificates: certificates))
        }
        isShardMissing = !missing.isEmpty
        for gap in missing { warn(gap.message) }
        let revocations: [Revocation] = try await client.revocations().revocations
            .compactMap { Hex.decode($0.document) }
            .compactMap { try? Revocation(decoding: $0, root: issued.root) }
        unseen = UnseenServers(
            issued: issued.tickets, bodies: issued.ticketsBySerial,
            cancelled: Set(revocations.filter(\.isTrusted).flatMap(\.serials)),
            partitions: partitions)
    }

    private mutating func warn(_ reason: String) {
        areTicketsChecked = false
        Console.notice("warning: cannot tell whether the centre knows every server: \(reason)")
    }
}
