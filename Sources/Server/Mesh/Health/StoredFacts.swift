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
    }

    func revocationReason(of certificate: Certificate) -> String? {
        revocations.first { $0.applies(to: certificate) }?.reason
    }

    /// The servers that were revoked after a time, except at sites that have been closed.
    func revoked(afterMilliseconds time: UInt64) -> Set<NodeID> {
        let recent = Set(revocations.filter { $0.created > time }.map(\.node))
        guard !recent.isEmpty else { return [] }
        let closing = Set(revocations.filter { $0.reason == siteClosureReason }.map(\.node))
        let closed = Set(certificates.filter { closing.contains($0.node) }.map(\.ticket.site))
        return recent.subtracting(
            certificates.filter { closed.contains($0.ticket.site) }.map(\.node))
    }
}
