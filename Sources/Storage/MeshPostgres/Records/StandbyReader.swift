// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Lets a standby process read a store while the active process holds the lease to write it.
///
/// In the table `store`, `term` numbers the leases, `arrival` is a change feed position, and `seal`
/// is the encryption key's ID. The table `tally` counts each scope's live records.
final class StandbyReader: StandbyStore {
    let site: String
    private let pool: ConnectionPool
    private let node: NodeID
    private let trust: TrustDirectory
    private let cipher: LocalStateCipher
    private let confirmed: Mutex<ErasureMarks> = Mutex([:])

    init(_ settings: PostgresSettings, identity: DataDirectory.Identity, cipher: LocalStateCipher) {
        site = identity.certificate.ticket.site
        pool = ConnectionPool(settings, size: 1)
        node = identity.certificate.node
        trust = TrustDirectory(root: identity.root, ownCertificate: identity.certificate)
        self.cipher = cipher
    }

    /// The erasures whose records no longer remain in this host's files.
    var confirmedErasures: ErasureMarks { confirmed.withLock { $0 } }

    func confirm(_ marks: ErasureMarks) { confirmed.withLock { $0 = marks } }

    func read<T>(_ body: (any RecordSnapshot, FeedEnd) throws -> T) throws -> T {
        try run { transaction in
            let pending = transaction.queue(CommitCounter.query(store: pool.settings.store))
            let row: Row = try storeRow("epoch, term, arrival AS feed_limit", in: transaction)
            let end: UInt64 = CommitCounter.feedEnd(
                try pending.get(), term: row["term"].int, arrival: row["feed_limit"].unsigned)
            // Only the rules and anti-entropy use a snapshot's revocations and digests.
            let snapshot = PostgresSnapshot(
                Session(transaction, trust: trust, cipher: nil), revoked: RevokedLogs(),
                digests: DigestCache())
            return try body(
                snapshot, FeedEnd(epoch: row["epoch"].bytes, position: FeedPosition(column: end)))
        }
    }

    func isEncrypted() throws -> Bool { try run { try !storeRow("seal", in: $0).only.isNull } }

    func scopes() throws -> [Scope] {
        let rows: [Row] = try run {
            try $0.rows("SELECT scope FROM holdfast.tally WHERE store = \($0.store)")
        }
        return rows.compactMap { Scope($0.only.text) }
    }

    func root() throws -> RootDocument {
        let identityRows = try run {
            try cipher.read(.identity, limit: StoreLimits.localRowsPerPrefix, in: $0)
        }
        return SharedIdentity.root(in: identityRows, of: trust.root.meshID) ?? trust.root
    }

    func erasureMarks() throws -> ErasureMarks { try run(MetadataTable.erasures) }

    private func storeRow(_ columns: SQL, in transaction: Transaction) throws -> Row {
        let rows: [Row] = try transaction.rows(
            """
            SELECT \(columns) FROM holdfast.store
            WHERE store = \(transaction.store) AND node = \(node.array)
            """)
        guard let row: Row = rows.first else {
            throw PostgresFailure.missing("the database has no store \(pool.settings.store)")
        }
        return row
    }

    /// Refuses a database that is being restored, whose tables may still lack rows.
    private func run<T>(_ body: (Transaction) throws -> T) throws -> T {
        try PostgresFailure.translating {
            try Transaction.run(.read, on: pool) { transaction in
                try Schema.requireComplete(in: transaction)
                return try body(transaction)
            }
        }
    }
}
