// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshHealth
internal import MeshStore
internal import MeshTrust

/// The health facts that are in the database.
struct StoredFacts: Sendable {
    private(set) var certificates: [Certificate] = []
    private(set) var forked: [Author] = []
    private(set) var corruptRecords = 0
    private(set) var databaseBytes = 0
    private(set) var recordCounts: [Scope: UInt64]?
    var backup: BackupStatus?
    private(set) var incidents: IncidentScan = IncidentScan()
    private(set) var conflicts: ChangeConflicts = ChangeConflicts()
    private(set) var servers: AbsentServerScan = AbsentServerScan()
    var connectors = ConnectorScan()
    var strandedRights: StrandedRightsScan = StrandedRightsScan()
    /// Nil unless the store is in a database server.
    private(set) var standbys: StandbyCount?
    private var revocations: [Revocation] = []
    private var revokedCount = 0
    private var departureTimes: [NodeID: UInt64] = [:]

    init() {}

    /// Blocks on the disk.
    init(_ store: StoreReader, after last: StoredFacts) throws {
        certificates = try store.certificates.latest()
        connectors = last.connectors
        strandedRights = last.strandedRights
        conflicts = last.conflicts
        conflicts.update(from: store)
        servers = last.servers
        servers.update(
            store.fleetConfig.state, joined: certificates, at: store.identity.certificate.ticket)
        incidents = last.incidents
        store.attempt("read the incidents") { try incidents.step(in: store) }
        // Report forks (conflicting commits of one author) until an operator acknowledges them.
        // Skip the sites whose acknowledgements this server cannot see, or it would warn for ever.
        let log = IncidentLog(store)
        forked = try store.logs.forkedAuthors().filter {
            try !incidents.acknowledgedForks.contains($0.node)
                && log.isWritable(log.ticket(of: $0.node)?.site ?? store.site)
        }
        corruptRecords = try store.lostRecordCount(in: nil)
        databaseBytes = try store.diskBytes()
        recordCounts = try store.knownCounts()
        standbys = try store.leasedStore?.standbys()
        // There may be thousands of revocations, so they are reread only if this count changes.
        revokedCount = certificates.count { store.revoked.contains($0) }
        revocations =
            revokedCount == last.revokedCount ? last.revocations : try store.allRevocations()
        if revokedCount > 0 {
            departureTimes =
                store.attempt("read when servers left", store.peers.departureTimes) ?? [:]
        }
    }

    func revocationReason(of certificate: Certificate) -> String? {
        revocations.first { $0.applies(to: certificate) }?.reason
    }

    /// The servers that were revoked after a time, except at sites that have been closed, or where
    /// another server has left since.
    func revoked(afterMilliseconds time: UInt64) -> Set<NodeID> {
        let recent: [NodeID: UInt64] = Dictionary(
            revocations.filter { $0.created > time }.map { ($0.node, $0.created) },
            uniquingKeysWith: min)
        guard !recent.isEmpty else { return [] }
        let closing = Set(revocations.filter { $0.reason == siteClosureReason }.map(\.node))
        var lastDeparture: [String: UInt64] = [:]
        for certificate in certificates {
            let node: NodeID = certificate.node
            let left: UInt64 = closing.contains(node) ? .max : departureTimes[node] ?? 0
            let site: String = certificate.ticket.site
            lastDeparture[site] = max(lastDeparture[site] ?? 0, left)
        }
        let last: [Certificate] = certificates.filter {
            (recent[$0.node] ?? 0) > (lastDeparture[$0.ticket.site] ?? 0)
        }
        return Set(last.map(\.node))
    }
}
