// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Reads of single logs.
extension DictionarySnapshot {
    func head(of log: LogName) -> LogHead {
        family(NodeLogsID(scope: log.scope, node: log.author.node)).heads[log.author.generation]
            ?? .none
    }

    func liveIDs(
        of log: LogName, after sequence: UInt64, limit: Int
    ) -> [(sequence: UInt64, id: Digest)] {
        liveRecords(of: log, after: sequence, limit: .max)
            .filter { state.logs[log]?.holes.contains($0.version.dot.sequence) != true }
            .prefix(limit).map { ($0.version.dot.sequence, $0.version.id) }
    }

    func holes(in log: LogName, limit: Int) -> [UInt64] {
        Array((state.logs[log]?.holes ?? []).sorted().prefix(limit))
    }

    func liveRecords(
        of log: LogName, after sequence: UInt64, limit: Int
    ) -> [(version: RecordVersion, position: FeedPosition)] {
        rows { $0 == log && $1 > sequence && $2.superseded == nil }
            .sorted { $0.sequence < $1.sequence }.prefix(limit)
            .map {
                (storedVersion($0.log, $0.sequence, $0.row), FeedPosition(column: $0.row.position))
            }
    }

    func summarisedLogs(in scope: Scope) -> [Author: UInt64] {
        let summaries = state.logs.keys.filter {
            $0.scope == scope && $0.author.generation.isSummary
        }
        let listed = summaries.flatMap { summary in
            head(of: summary).lineage.map {
                (Author(node: summary.author.node, generation: $0.generation), $0.through)
            }
        }
        return Dictionary(listed, uniquingKeysWith: max)
    }
}
