// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
internal import MeshRules

/// What a restart needs to count the records that have not reached the centre.
extension Store {
    /// Each takes a transaction, and a start waits for them.
    private static let forgottenAtOnce = 64

    /// Stores how far the centre has confirmed some logs.
    package func keep(delivered positions: [LogName: UInt64]) throws {
        try notes.keep(
            .delivered,
            positions.sorted { $0.key < $1.key }.map { log, position in
                var value = WireWriter()
                value.u64(position)
                return (Self.noteName(of: log), value.bytes)
            })
    }

    /// Deletes the confirmations of spent logs, a limited number at a time.
    package func forget(delivered logs: Set<LogName>) throws {
        for log in logs.sorted().prefix(Self.forgottenAtOnce) {
            try notes.keep(.delivered, Self.noteName(of: log), value: nil)
        }
    }

    private static func noteName(of log: LogName) -> [UInt8] {
        var name = WireWriter()
        name.scope(log.scope)
        name.author(log.author)
        return name.bytes
    }

    /// The stored confirmations.
    package func deliveredPositions() throws -> [LogName: UInt64] {
        var positions: [LogName: UInt64] = [:]
        for note in try notes.all(.delivered) {
            var (name, value) = (WireReader(note.name), WireReader(note.value))
            guard let scope = try? name.scope(), let author = try? name.author() else { continue }
            positions[LogName(scope: scope, author: author)] = try? value.u64()
        }
        return positions
    }

    /// The logs of user records that some nodes wrote, with their frontiers.
    package func userLogs(
        by isAuthor: (NodeID) -> Bool
    ) throws -> [(log: LogName, frontier: UInt64)] {
        try read { snapshot in
            try snapshot.scopes().filter { !$0.isOfMesh }.flatMap { scope in
                try snapshot.heads(in: scope, limit: .max).filter { isAuthor($0.log.author.node) }
                    .map { (log: $0.log, frontier: $0.head.frontier) }
            }
        }
    }

    /// When the first stored commit after a position of a log was written.
    package func firstStamp(of log: LogName, after position: UInt64) throws -> HybridTime? {
        try read { snapshot in
            guard
                let commit = try snapshot.commits(of: log, after: position, limit: 1).commits.first,
                let row = try snapshot.rows(of: log, in: commit.header.range).first
            else { return nil }
            return try Record(decoding: row.bytes).stamp
        }
    }
}
