// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How concurrent versions of a key are kept and which is shown: chosen by a namespace's policy.
package enum MergeKind: UInt8, CaseIterable, Sendable {
    /// A value; the latest stamp is shown, siblings are kept.
    case register = 1
    /// Write once: nothing supersedes anything, the one that was held first is shown.
    case log = 2
    /// A sum: each node writes a cell of its own, and replaces it itself.
    case counter = 3
    /// A JSON object, each top-level field with versions of its own.
    case fields = 4

    /// The name in commands and JSON.
    package var name: String {
        switch self {
        case .register: "register"
        case .log: "log"
        case .counter: "counter"
        case .fields: "fields"
        }
    }

    /// Finds a kind by its name.
    package init?(name: String) {
        guard let kind = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = kind
    }
}

/// One version of a key as the merge rule sees it.
package struct Version: Hashable, Sendable {
    /// Its place.
    package let dot: Dot
    /// The part of the key that it is of.
    package let part: [UInt8]
    /// What it supersedes.
    package let context: Context
    /// Its writer's clock.
    package let stamp: HybridTime
    /// The merge kind of the policy under which it was written.
    package let merge: MergeKind
    /// The cell of a counter that it is; nil for what is of no counter.
    package let cell: CounterCell?

    /// Names a version.
    package init(
        dot: Dot, part: [UInt8] = [], context: Context, stamp: HybridTime, merge: MergeKind,
        cell: CounterCell? = nil
    ) {
        self.dot = dot
        self.part = part
        self.context = context
        self.stamp = stamp
        self.merge = merge
        self.cell = cell
    }

    /// Whether this version makes another of its key obsolete.
    ///
    /// A value or a field is superseded by a context that covers it, or because the author of the
    /// other had it behind him. Entries of a log stand for ever. A cell of a counter makes way for
    /// one of its own node that counts all that it counts, whichever life wrote it.
    ///
    /// A context names places by their numbers, which can be foretold. So somebody with a valid key
    /// can make two versions that name each other. Both live then: if each replaced the other,
    /// servers that heard of them in different orders would never agree.
    package func supersedes(_ other: Version, lives: ScopeLives) -> Bool {
        guard mayReplace(other), dot != other.dot else { return false }
        if merge == .counter { return counts(other) }
        return hasSeen(other, lives) && !(other.mayReplace(self) && other.hasSeen(self, lives))
    }

    /// Whether its writer says, or is taken to say, that he had seen another version.
    private func hasSeen(_ other: Version, _ lives: ScopeLives) -> Bool {
        lives.isBehind(other.dot, dot) || context.covers(other.dot, lives: lives)
    }

    /// Whether a writer of this version who has seen another may replace it.
    func mayReplace(_ other: Version) -> Bool {
        guard merge == other.merge else { return false }
        return switch merge {
        case .register: true
        case .log: false
        case .counter: dot.author.node == other.dot.author.node
        // What is written of the key as a whole is written of every field.
        case .fields: part == other.part || part.isEmpty
        }
    }

    private func counts(_ other: Version) -> Bool {
        guard let mine = cell, let theirs = other.cell, mine.counts(theirs) else { return false }
        // Of two that are as far one has to stay, and no three may replace each other in a circle.
        return !mine.isAsFar(as: theirs) || dot > other.dot
    }
}

/// The merge rule: commutative, associative and idempotent, so any order of arrival leaves the same
/// versions live.
package enum Merge {
    /// What becomes of a key's live versions when one more is known.
    package enum Integration: Hashable, Sendable {
        /// The new version lives; these do not any more.
        case lives(superseding: [Dot])
        /// A live version already supersedes the new one.
        case superseded(by: Dot)
    }

    /// Integrates a version among the live ones of its key.
    package static func integrate(
        _ version: Version, into live: [Version], lives: ScopeLives
    ) -> Integration {
        if let winner = live.first(where: { $0.supersedes(version, lives: lives) }) {
            return .superseded(by: winner.dot)
        }
        return .lives(
            superseding: live.filter { version.supersedes($0, lives: lives) }.map(\.dot))
    }

    /// The context of a write that has seen the live versions.
    ///
    /// - Parameters:
    ///   - live: the versions that it replaces, and others that it does not.
    ///   - write: the write, whatever context it has; what its life had behind it goes without
    ///     saying.
    /// - Returns: a context that leaves some out where there are more than it has room for: earlier
    ///   versions first.
    package static func context(
        of write: Version, after live: [Version], lives: ScopeLives
    ) -> Context {
        let dot = write.dot
        // A cell of a counter says itself what it counts.
        if write.merge == .counter { return .empty }
        let replaced = live.filter { write.mayReplace($0) }
        let seen = replaced.flatMap { $0.context.dots + [$0.dot] }
        // A liar may have named a place of this life that is still to come. Whoever copied that
        // would have his own log blocked.
        let past = seen.filter { $0.author != dot.author || $0.sequence < dot.sequence }
        let context = Context(past.filter { !lives.isBehind($0, dot) })
        return context.cut(keeping: Set(replaced.map(\.dot)))
    }
}
