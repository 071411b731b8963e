// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How the versions of a key merge. A namespace's policy chooses the kind.
package enum MergeKind: UInt8, CaseIterable, Sendable {
    /// A multi-value register. Concurrent versions stay as siblings, and reads show the latest.
    case register = 1
    /// Write-once entries. Nothing is superseded, and reads show the entry that was stored first.
    case log = 2
    /// A sum of *cells*: records that each total one node's increments, and that only it replaces.
    case counter = 3
    /// A JSON object whose top-level fields are versioned separately.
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

    package init?(name: String) {
        guard let kind = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = kind
    }

    /// Expiry needs tombstones, which logs and counters lack.
    package var supportsExpiry: Bool { self == .register || self == .fields }
}

/// The metadata of a record that the merge rule needs.
package struct Version: Hashable, Sendable {
    package let dot: Dot
    /// The field name under `MergeKind.fields`. It is empty for a version of the whole key.
    package let part: [UInt8]
    package let context: Context
    package let stamp: HybridTime
    /// The merge kind of the policy under which it was written.
    package let merge: MergeKind
    /// Nil unless the key is a counter.
    package let cell: CounterCell?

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

    /// Whether this version makes another version of the same key obsolete.
    ///
    /// A register or field supersedes what its context or its author's own history covers. Log
    /// entries are never superseded. A counter cell supersedes a cell of the same node, in any
    /// generation, if it includes all of that cell's increments.
    ///
    /// Sequence numbers are predictable, so a hostile member can make two versions that cover each
    /// other. Both then stay live, because the result must not depend on the order of arrival.
    package func supersedes(_ other: Version, generations: ScopeGenerations) -> Bool {
        guard mayReplace(other), dot != other.dot else { return false }
        if merge == .counter { return supersedesCell(other) }
        return hasSeen(other, generations)
            && !(other.mayReplace(self) && other.hasSeen(self, generations))
    }

    private func hasSeen(_ other: Version, _ generations: ScopeGenerations) -> Bool {
        generations.precedes(other.dot, dot) || context.covers(other.dot, generations: generations)
    }

    /// Whether this version has seen all that another had, as an honest successor with an
    /// untruncated context has. Otherwise the live versions depend on the order of arrival.
    package func coversContext(of other: Version, generations: ScopeGenerations) -> Bool {
        other.context.dots.allSatisfy {
            generations.precedes($0, dot) || context.covers($0, generations: generations)
        }
    }

    /// Whether the merge kind allows this version to replace another one that its writer has seen.
    func mayReplace(_ other: Version) -> Bool {
        guard merge == other.merge else { return false }
        return switch merge {
        case .register: true
        case .log: false
        case .counter: dot.author.node == other.dot.author.node
        // A write of the whole key applies to every field.
        case .fields: part == other.part || part.isEmpty
        }
    }

    private func supersedesCell(_ other: Version) -> Bool {
        guard let mine = cell, let theirs = other.cell, mine.includes(theirs) else { return false }
        // The dot breaks ties, so that one of two equal cells survives and no cycle can form.
        return !mine.hasSameCounts(as: theirs) || dot > other.dot
    }
}

/// The CRDT merge rule, on which this module's convergence rests.
///
/// Each author appends `Record`s to its own log in signed `Commit`s, and `SyncSession` finds what a
/// peer lacks. A version, identified by its dot (author and sequence number), is *live* until a
/// known version supersedes it. The rule is commutative, associative and idempotent, so every order
/// of arrival leaves the same versions live.
package enum Merge {
    package enum Integration: Hashable, Sendable {
        case live(superseding: [Dot])
        case superseded(by: Dot)
    }

    /// Merges a new version into the live versions of its key.
    package static func integrate(
        _ version: Version, into live: [Version], generations: ScopeGenerations
    ) -> Integration {
        if let winner = live.first(where: { $0.supersedes(version, generations: generations) }) {
            return .superseded(by: winner.dot)
        }
        return .live(
            superseding: live.filter { version.supersedes($0, generations: generations) }.map(\.dot)
        )
    }

    /// Computes the causal context of a new write, truncated to `Context.entriesMax`.
    ///
    /// - Parameters:
    ///   - write: The new version. Its present context is ignored.
    ///   - live: The key's live versions, including those that the write may not replace.
    package static func context(
        of write: Version, after live: [Version], generations: ScopeGenerations
    ) -> Context {
        let dot = write.dot
        // Counter cells are ordered by their content.
        if write.merge == .counter { return .empty }
        let replaced = live.filter { write.mayReplace($0) }
        let seen = replaced.flatMap { $0.context.dots + [$0.dot] }
        // A hostile peer's context may contain a future dot of this author. Copying it would make
        // the record invalid and block this author's log.
        let past = seen.filter { $0.author != dot.author || $0.sequence < dot.sequence }
        let context = Context(past.filter { !generations.precedes($0, dot) })
        return context.truncated(keeping: Set(replaced.map(\.dot)))
    }
}
