// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
package import MeshRules

/// Reads a scope for a receiver that cannot ask for what a commit depends on.
///
/// A record needs the first commit of each log that it cites, and proof that the log is long
/// enough. The logs' first commits and last headers therefore precede everything else.
package struct OneWayStream {
    private var reader: StreamReader

    package init(_ snapshot: any RecordSnapshot, of store: StoreReader) {
        reader = StreamReader(snapshot: snapshot, limits: store.limits)
    }

    /// Rows that were left out although their commits list them.
    package var missingRows: Set<CorruptItem> { reader.missingRows }

    /// - Parameter positions: where the receiver's copies end, for the logs in which it is behind.
    package mutating func read(
        after positions: [LogName: UInt64], emit: (CommitsMessage) throws -> Void
    ) throws {
        var tails: [(log: LogName, after: UInt64)] = []
        for log in try causalOrder(positions) {
            var position: UInt64 = positions[log] ?? 0
            if position == 0, let first = try beginning(of: log) {
                try reader.addingForkEvidence(StreamChunk(messages: [first]), of: log).messages
                    .forEach(emit)
                position = first.through
            }
            guard position > 0, let end = try reader.snapshot.end(of: log), end.frontier > position
            else { continue }
            try emit(reader.headerOnly(log, end.header, signature: end.signature))
            tails.append((log, position))
        }
        for (log, position) in tails {
            var rest: StreamRequest? = .tail(log.scope, log.author, after: position)
            while case .tail(_, _, let after) = rest {
                let chunk: StreamChunk = try reader.tail(log, after)
                try reader.addingForkEvidence(chunk, of: log).messages.forEach(emit)
                rest = chunk.rest
            }
        }
    }

    private mutating func beginning(of log: LogName) throws -> CommitsMessage? {
        guard let stored = try reader.snapshot.commit(of: log, containing: 1) else { return nil }
        return CommitsMessage(
            scope: log.scope, author: log.author, after: 0, through: stored.header.last,
            commits: [try reader.load(stored, records: .all)])
    }

    /// Puts lineage summaries first, and each new log after those that its first commit cites.
    private mutating func causalOrder(_ positions: [LogName: UInt64]) throws -> [LogName] {
        let logs: [LogName] = positions.keys.sorted()
        var order: [LogName] = logs.filter(\.author.generation.isSummary)
        var visited = Set(order)
        var stack: [(log: LogName, isReady: Bool)] = logs.map { ($0, false) }
        while let (log, isReady) = stack.popLast() {
            if isReady { order.append(log) }
            guard let position = positions[log], visited.insert(log).inserted else { continue }
            stack.append((log, true))
            guard position == 0, let first = try beginning(of: log) else { continue }
            let cited = Set(reader.dependencies(of: first).map(\.author))
            stack += cited.sorted().map { (LogName(scope: log.scope, author: $0), false) }
        }
        return order
    }
}
