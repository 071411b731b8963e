// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Encodes the progress that a feed consumer stores: unsigned base-36 numbers, joined by dots.
package enum ProgressText {
    package static func encode(_ numbers: UInt64...) -> String {
        numbers.map { String($0, radix: 36) }.joined(separator: ".")
    }

    package static func decode(_ text: some StringProtocol, count: Int) -> [UInt64]? {
        let parts = text.split(separator: ".", maxSplits: count, omittingEmptySubsequences: false)
        let numbers = parts.compactMap { UInt64($0, radix: 36) }
        return parts.count == count && numbers.count == count ? numbers : nil
    }

    /// Abbreviates a hash or a public key to its first eight bytes.
    package static func abbreviation(of bytes: [UInt8]) -> UInt64 {
        bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }
}

/// The short name of a log within its scope. A consumer stores one for every log that it has read.
package struct LogTag: Hashable, Sendable {
    let node: UInt64
    let generation: WriterGeneration

    package init(_ author: Author) {
        (node, generation) = (ProgressText.abbreviation(of: author.node.array), author.generation)
    }

    init?(_ text: String) {
        guard let numbers = ProgressText.decode(text, count: 2) else { return nil }
        (node, generation) = (numbers[0], WriterGeneration(numbers[1]))
    }

    var text: String { ProgressText.encode(node, generation.value) }
}

/// How far a consumer has read one log.
struct LogProgress: Hashable, Sendable {
    /// Every live record up to this sequence number was delivered.
    var frontier: UInt64 = 0
    /// The abbreviated hash of the commit that contains `frontier`; 0 if it is unknown.
    var commitHash: UInt64 = 0
    /// The highest sequence number that was delivered. It exceeds `frontier` after a gap.
    var highest: UInt64 = 0

    init() {}

    init?(_ text: String) {
        guard let numbers = ProgressText.decode(text, count: 3),
            max(numbers[0], numbers[2]) <= Dot.sequenceMax
        else { return nil }
        (frontier, commitHash, highest) = (numbers[0], numbers[1], numbers[0] + numbers[2])
    }

    // Bounded: `highest` is never less than `frontier`.
    var text: String { ProgressText.encode(frontier, commitHash, highest - frontier) }
}

/// The part of a consumer's progress that concerns a scope as a whole.
struct ScopeStatus: Hashable, Sendable {
    /// The name under which the consumer stores this value.
    static let name = "scope"

    struct Flags: OptionSet, Hashable {
        let rawValue: UInt64
        /// The consumer has received states (the merged values of keys), and not only log entries.
        static let hasStates = Flags(rawValue: 1)
        /// The consumer has everything up to its cursor, which is a position in one server's feed.
        static let isCurrentAtCursor = Flags(rawValue: 2)
        /// The consumer is midway through a backlog of states. A state is a key's current value, so
        /// it may include records that `LogProgress` does not count yet.
        static let statesMayBeAhead = Flags(rawValue: 4)
        /// The consumer needs the whole scope again (a reset), or is still receiving it.
        static let isResetting = Flags(rawValue: 8)
    }

    /// Identifies the keys that the consumer receives; the progress says nothing about others.
    var filterHash: UInt64
    /// Hashed into the event IDs of states. It grows at a reset and whenever a key may revert to an
    /// earlier state, which the consumer would otherwise drop as a duplicate.
    var eventIDSalt: UInt64 = 0
    var flags: Flags = []

    init(filterHash: UInt64) { self.filterHash = filterHash }

    init?(_ text: String) {
        guard let numbers = ProgressText.decode(text, count: 3) else { return nil }
        (filterHash, eventIDSalt, flags) = (numbers[0], numbers[1], Flags(rawValue: numbers[2]))
    }

    var text: String { ProgressText.encode(filterHash, eventIDSalt, flags.rawValue) }
}
