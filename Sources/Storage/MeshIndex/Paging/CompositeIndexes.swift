// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL
internal import Synchronization

/// Whether the composite index that fits a query existed, and the extra work if it did not.
enum IndexUse: Sendable {
    case used(IndexKey)
    case missed(IndexKey, excessSteps: Int)
}

/// Builds and replaces one namespace's composite indexes, as its `CompositePolicy` decides. It
/// lives as long as the namespace's tables.
final class CompositeIndexes: Sendable {
    private let policy = Mutex(CompositePolicy())

    /// - Returns: an index that the caller must pass to `build`.
    func note(_ use: IndexUse) -> IndexKey? {
        switch use {
        case .used(let key):
            policy.withLock { $0.noteUse(of: key.name) }
            return nil
        case .missed(let key, let steps):
            return policy.withLock { $0.noteMiss(of: key.name, excessSteps: steps) } ? key : nil
        }
    }

    func build(_ key: IndexKey, in database: DatabasePool) throws {
        var exists = false
        defer { policy.withLock { $0.finish(key.name, exists: exists) } }
        exists = try database.write { db in
            let existing: [String] = try IndexKey.names(on: key.table, in: db)
            if existing.contains(key.name) { return true }
            guard case .build(let replaced) = policy.withLock({ $0.decide(existing: existing) }),
                try key.fitsInMemory(db)
            else { return false }
            if let replaced { try db.execute(sql: "DROP INDEX \(SQLView.quoted(replaced))") }
            try key.create(db)
            return true
        }
    }
}
