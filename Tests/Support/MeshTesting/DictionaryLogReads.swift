// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Reads of single logs.
extension DictionarySnapshot {
    func head(of log: LogName) -> LogHead {
        family(FamilyName(scope: log.scope, node: log.author.node)).heads[log.author.life] ?? .none
    }

    func liveRecords(
        of log: LogName, after sequence: UInt64, limit: Int
    ) -> [(held: HeldVersion, position: FeedPosition)] {
        rows { $0 == log && $1 > sequence && $2.gone == nil }
            .sorted { $0.sequence < $1.sequence }.prefix(limit)
            .map { (held($0.log, $0.sequence, $0.row), FeedPosition(column: $0.row.position)) }
    }

    func sealedLogs(in scope: Scope) -> [Author: UInt64] {
        let seals = state.logs.keys.filter { $0.scope == scope && $0.author.life.isSeal }
        let listed = seals.flatMap { seal in
            head(of: seal).inherits.map {
                (Author(node: seal.author.node, life: $0.life), $0.through)
            }
        }
        return Dictionary(listed, uniquingKeysWith: max)
    }
}
