// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL
package import MeshStore

/// Removes from this host's index file the records that other hosts of a shared store have erased.
///
/// `ErasureMarks` holds one value per namespace, and every erasure changes the value. The table
/// `erased` saves the value from the namespace's last rebuild. A mismatch triggers a new rebuild.
package struct IndexScrub: Sendable {
    private static let schema: String =
        "CREATE TABLE IF NOT EXISTS erased(namespace TEXT PRIMARY KEY, mark BLOB NOT NULL)"

    private let index: IndexFollower

    package init(of index: IndexFollower) { self.index = index }

    /// Rebuilds the namespaces that have had an erasure since their last rebuild.
    ///
    /// - Returns: The marks of the erasures that have now been applied to the file.
    @discardableResult
    package func run() async throws -> ErasureMarks {
        let marks: ErasureMarks = try index.store.erasureMarks()
        do {
            let done: ErasureMarks = try index.pausingUpdates { try $0.write(Self.load) } ?? marks
            for (namespace, mark) in marks where done[namespace] != mark {
                try await IndexRebuild(of: namespace, in: index).run()
                try save([namespace: mark])
            }
        } catch let error as SQLError where !isOutage(error) {
            // Delete the whole index instead, which works even on a full disk or a corrupt file.
            index.discard()
            throw error
        }
        return marks
    }

    /// Records that this host has completed the erasures in these namespaces itself.
    package func noteErased(_ namespaces: Set<String>) throws {
        let marks: ErasureMarks = try index.store.erasureMarks().filter {
            namespaces.contains($0.key)
        }
        if !marks.isEmpty { try save(marks) }
    }

    private func save(_ marks: ErasureMarks) throws {
        try index.pausingUpdates { database in try database.write { try Self.save(marks, in: $0) }
        }
    }

    static func save(_ marks: ErasureMarks, in db: Database) throws {
        try db.execute(sql: schema)
        for (namespace, mark) in marks {
            try db.run("INSERT OR REPLACE INTO erased VALUES(?, ?)", .text(namespace), .bytes(mark))
        }
    }

    private static func load(_ db: Database) throws -> ErasureMarks {
        try db.execute(sql: schema)
        let marks = try db.rows("SELECT namespace, mark FROM erased") {
            ($0["namespace"].text, $0["mark"].bytes)
        }
        return Dictionary(marks) { _, last in last }
    }
}
