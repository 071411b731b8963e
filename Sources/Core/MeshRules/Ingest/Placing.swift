// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// A peer's record among the versions of its key, and what shows the peer that it is superseded.
extension RecordTransaction {
    /// Puts a record among the versions of its key.
    ///
    /// - Returns: whether it lives.
    mutating func place(
        _ held: HeldVersion, bytes: [UInt8], in scope: Scope, isFill: Bool,
        _ outcome: inout IngestOutcome
    ) -> Bool {
        let lives = work.lives(in: scope)
        let live = work.live(KeyName(scope: scope, key: held.record.key))
        switch Merge.integrate(held.version, into: live.map(\.version), lives: lives) {
        case .superseded(let winner):
            if isStranger(held.dot, beside: winner, in: scope) { save(held, in: scope) }
            let undo = UndoShare(scope, of: held.dot, by: winner)
            work.insert(held, in: scope, bytes: bytes, superseded: (winner, undo))
            if isFill {
                outcome.evidence += Self.proof(scope, live, winner: winner, over: held.dot)
            }
            return false
        case .lives(let superseded):
            for old in live where superseded.contains(old.dot) {
                if isStranger(held.dot, beside: old.dot, in: scope) { save(old, in: scope) }
                work.supersede(old, in: scope, by: held.dot)
            }
            work.insert(held, in: scope, bytes: bytes)
            noteDocument(held.record, in: scope)
            outcome.stored += 1
            return true
        }
    }

    /// A peer fills a place that is no hole here: one of both has not seen what follows from it.
    ///
    /// - Returns: whether the record lives now.
    mutating func reconsider(
        _ held: HeldVersion, in scope: Scope, _ isLive: Bool, outcome: inout IngestOutcome
    ) -> Bool {
        let lives = work.lives(in: scope)
        let name = KeyName(scope: scope, key: held.record.key)
        let others = work.live(name)
        if let winner = others.first(where: { $0.version.supersedes(held.version, lives: lives) }) {
            outcome.evidence += Self.proof(scope, others, winner: winner.dot, over: held.dot)
            if isLive { work.supersede(held, in: scope, by: winner.dot) }
        } else {
            if isLive, work.head(LogName(scope: scope, author: held.dot.author)).forksAt != nil {
                // Whoever sends it does not know that two machines wrote there.
                outcome.evidence.append(.evidence(scope, held.dot.author))
            }
            // What had superseded it may be gone, and nobody here have noticed.
            if !isLive { work.revive(KeptVersion(scope: scope, held: held)) }
            for old in others where held.version.supersedes(old.version, lives: lives) {
                work.supersede(old, in: scope, by: held.dot)
                work.change(.notice(name))
            }
            return true
        }
        return false
    }

    /// What shows a peer why a record is superseded here: what did it and, where that does not name
    /// the record itself, the beginning of its life, which says what that inherited.
    private static func proof(
        _ scope: Scope, _ versions: [HeldVersion], winner: Dot, over dot: Dot
    ) -> [StreamRequest] {
        let isNamed =
            winner.author == dot.author
            || versions.contains { version in
                version.dot == winner
                    && version.record.context.dots.contains {
                        $0.author == dot.author && $0.sequence >= dot.sequence
                    }
            }
        let own = request(scope, winner)
        return isNamed
            ? [own] : [.commits(scope, winner.author, holding: [1], withRecords: false), own]
    }

    static func request(_ scope: Scope, _ dot: Dot) -> StreamRequest {
        .dots(scope, dot.author, SyncPart.entries([dot.sequence]))
    }
}
