// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshStore
internal import Synchronization

/// Stores a node's unreplicated key-value state in the table `note`, where a standby finds it.
///
/// It includes other servers' encryption keys and the mesh secret, so every value is encrypted
/// with a key derived from the node key, which the database never sees.
final class PostgresLocalState: LocalStateStore {
    typealias Note = (name: [UInt8], value: [UInt8])

    private let lease: Lease
    private let cipher: LocalStateCipher
    /// Rows that `putIfAbsent` can skip. At startup it is called with every known node's ticket.
    private let storedNames = Mutex<[LocalStateKind: Set<[UInt8]>]>([:])

    init(_ lease: Lease, cipher: LocalStateCipher) { (self.lease, self.cipher) = (lease, cipher) }

    func put(_ kind: LocalStateKind, _ name: [UInt8], value: [UInt8]?) throws {
        if let value { return try put(kind, [(name, value)]) }
        storedNames.withLock { _ = $0[kind]?.remove(name) }
        try lease.write {
            _ = $0.queue(
                """
                DELETE FROM holdfast.note
                WHERE store = \($0.store) AND kind = \(kind.rawValue) AND name = \(name)
                """)
        }
    }

    func put(_ kind: LocalStateKind, _ notes: [Note]) throws {
        try insert(kind, notes, onConflict: "UPDATE SET value = excluded.value")
    }

    func putIfAbsent(_ kind: LocalStateKind, _ name: [UInt8], value: [UInt8]) throws {
        if storedNames.withLock({ $0[kind]?.contains(name) }) == true { return }
        try insert(kind, [(name, value)], onConflict: "NOTHING")
        cacheStoredNames([name], of: kind)
    }

    func update(_ kind: LocalStateKind, removing names: [[UInt8]], putting notes: [Note]) throws {
        storedNames.withLock { $0[kind]?.subtract(names) }
        try insert(kind, notes, onConflict: "UPDATE SET value = excluded.value", removing: names)
    }

    private func insert(
        _ kind: LocalStateKind, _ notes: [Note], onConflict action: SQL,
        removing names: [[UInt8]] = []
    ) throws {
        let valuesByName = Dictionary(notes.map { ($0.name, $0.value) }) { $1 }
        let values = valuesByName.map { cipher.encrypt(($0.key, $0.value), of: kind) }
        try lease.write {
            if !names.isEmpty {
                _ = $0.queue(
                    """
                    DELETE FROM holdfast.note WHERE store = \($0.store)
                    AND kind = \(kind.rawValue) AND name = ANY(\(each: names))
                    """)
            }
            _ = $0.queue(
                """
                INSERT INTO holdfast.note SELECT \($0.store), \(kind.rawValue), *
                FROM unnest(\(each: Array(valuesByName.keys)), \(each: values))
                ON CONFLICT (store, kind, name) DO \(action)
                """)
        }
    }

    func all(_ kind: LocalStateKind) throws -> [Note] {
        let notes = try lease.read { try cipher.read(kind, limit: .max, in: $0) }
        if kind == .ticket { cacheStoredNames(notes.map(\.name), of: kind) }  // Join tickets
        return notes
    }

    func all(_ kind: LocalStateKind, of prefix: [UInt8]) throws -> [Note] {
        try lease.read {
            try cipher.read(kind, from: prefix, limit: StoreLimits.localRowsPerPrefix, in: $0)
        }
        .filter { $0.name.starts(with: prefix) }
    }

    func all(_ kind: LocalStateKind, named names: [[UInt8]]) throws -> [Note] {
        try lease.read { transaction in
            let rows: [Row] = try transaction.rows(
                """
                SELECT name, value FROM holdfast.note WHERE store = \(transaction.store)
                AND kind = \(kind.rawValue) AND name = ANY(\(each: names))
                """)
            return cipher.decrypt(rows, of: kind)
        }
    }

    func page(_ kind: LocalStateKind, from first: [UInt8], limit: Int) throws -> [Note] {
        try lease.read { try cipher.read(kind, from: first, limit: limit, in: $0) }
    }

    private func cacheStoredNames(_ names: [[UInt8]], of kind: LocalStateKind) {
        storedNames.withLock { cache in
            if (cache[kind]?.count ?? 0) >= StoreLimits.localNamesCached { cache[kind] = nil }
            cache[kind, default: []].formUnion(names)
        }
    }

    /// `PostgresRecords` owns the connections.
    func close() {}
}

/// Encrypts rows. The plaintext starts with a hash of the kind and the name, which binds a value
/// to its row.
final class LocalStateCipher: Sendable {
    private let cipher: StorageCipher
    private let warn: @Sendable (String) -> Void
    private let warnedKinds: Mutex<Set<LocalStateKind>> = Mutex([])

    /// - Parameter warn: Called once for each kind that has unreadable rows.
    init(nodeKey: SigningKey, warn: @escaping @Sendable (String) -> Void) {
        self.warn = warn
        cipher = StorageCipher(Blake2b.hash(Array("MESH1 notes".utf8) + nodeKey.seed.array).bytes)
    }

    private static func rowHash(_ kind: LocalStateKind, _ name: [UInt8]) -> [UInt8] {
        Blake2b.hash(Array(kind.rawValue.utf8) + [0] + name).array
    }

    func encrypt(_ note: PostgresLocalState.Note, of kind: LocalStateKind) -> [UInt8] {
        cipher.encrypt(Self.rowHash(kind, note.name) + note.value)
    }

    func read(
        _ kind: LocalStateKind, from first: [UInt8] = [], limit: Int, in transaction: Transaction
    ) throws -> [PostgresLocalState.Note] {
        let rows: [Row] = try transaction.rows(
            """
            SELECT name, value FROM holdfast.note WHERE store = \(transaction.store)
            AND kind = \(kind.rawValue) AND name >= \(first) ORDER BY name LIMIT \(limit)
            """)
        return decrypt(rows, of: kind)
    }

    func decrypt(_ rows: [Row], of kind: LocalStateKind) -> [PostgresLocalState.Note] {
        let notes: [PostgresLocalState.Note] = rows.compactMap { row in
            let rowHash = Self.rowHash(kind, row["name"].bytes)
            guard let plain = cipher.decrypt(row["value"].bytes), plain.starts(with: rowHash) else {
                return nil
            }
            return (row["name"].bytes, Array(plain.dropFirst(rowHash.count)))
        }
        if notes.count < rows.count, warnedKinds.withLock({ $0.insert(kind).inserted }) {
            warn(
                "Ignoring \(rows.count - notes.count) of \(rows.count) rows of kind '\(kind.rawValue)' in holdfast.note, which do not decrypt with this server's key; check the database for corruption"
            )
        }
        return notes
    }
}
