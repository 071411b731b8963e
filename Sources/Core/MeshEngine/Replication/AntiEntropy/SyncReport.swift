// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// What a run of anti-entropy rounds with one peer found and repaired. A repair takes at least two
/// rounds: one moves the records, and the last finds the roots equal.
///
/// The lists are limited, but `total` includes what they omit.
package struct SyncReport: Sendable, Equatable {
    package enum Direction: String, Sendable {
        case sent, received
    }

    package struct Traffic: Sendable, Equatable {
        package private(set) var sent: UInt64 = 0
        /// This counts only the records that were new here.
        package private(set) var received: UInt64 = 0
        /// The size of their messages before compression.
        package private(set) var bytes: UInt64 = 0

        fileprivate mutating func add(_ records: Int, _ direction: Direction, bytes: Int) {
            switch direction {
            case .sent: sent += UInt64(records)
            case .received: received += UInt64(records)
            }
            self.bytes += UInt64(bytes)
        }
    }

    /// Sequence numbers of one log that one end lacked.
    package struct LogRange: Sendable, Equatable {
        package let author: Author
        package let direction: Direction
        package fileprivate(set) var sequences: ClosedRange<UInt64>
    }

    /// A scope whose Merkle roots differed.
    package struct Difference: Sendable, Equatable {
        package let scope: Scope
        package fileprivate(set) var traffic: Traffic = Traffic()
        package private(set) var ranges: [LogRange] = []
        package private(set) var omitsRanges: Bool = false

        fileprivate mutating func add(_ new: LogRange) {
            let (first, last) = (new.sequences.lowerBound, new.sequences.upperBound)
            let adjoining: Int? = ranges.firstIndex {
                $0.author == new.author && $0.direction == new.direction
                    && first <= $0.sequences.upperBound.saturatingAdd(1)
                    && $0.sequences.lowerBound <= last.saturatingAdd(1)
            }
            if let adjoining {
                let old: ClosedRange<UInt64> = ranges[adjoining].sequences
                ranges[adjoining].sequences = min(first, old.lowerBound)...max(last, old.upperBound)
            } else if ranges.count < SyncReport.rangesMax {
                ranges.append(new)
            } else {
                omitsRanges = true
            }
        }
    }

    static let scopesMax: Int = 16
    static let rangesMax: Int = 4

    /// When the last of the rounds began.
    package internal(set) var at: Instant
    package internal(set) var rounds: Int = 0
    package internal(set) var scopeCount: Int = 0
    /// The size of the messages with hashes, in both directions.
    package internal(set) var digestBytes: Int = 0
    package private(set) var total: Traffic = Traffic()
    package private(set) var differences: [Difference] = []
    /// At least this many further scopes differed.
    package private(set) var omittedScopes: Int = 0

    var hasRepaired: Bool { total.bytes > 0 }

    mutating func add(differing scopes: [Scope]) {
        let new: [Scope] = scopes.filter { scope in !differences.contains { $0.scope == scope } }
        let userScopesFirst: [Scope] = new.filter { !$0.isBuiltIn } + new.filter(\.isBuiltIn)
        let room: Int = Self.scopesMax - differences.count
        differences += userScopesFirst.prefix(room).map { Difference(scope: $0) }
        omittedScopes = max(omittedScopes, new.count - room)
    }

    /// Ignores commits of a scope that was equal, because broadcast has brought those.
    mutating func add(_ message: CommitsMessage, _ direction: Direction, records: Int, bytes: Int) {
        let index: Int? = differences.firstIndex { $0.scope == message.scope }
        guard index != nil || omittedScopes > 0 else { return }
        total.add(records, direction, bytes: bytes)
        guard let index else { return }
        differences[index].traffic.add(records, direction, bytes: bytes)
        for sequences in Self.ranges(of: message) {
            differences[index].add(
                LogRange(author: message.author, direction: direction, sequences: sequences))
        }
    }

    private static func ranges(of message: CommitsMessage) -> [ClosedRange<UInt64>] {
        // Bounded: `after` is less than `through`.
        if message.advancesLog { return [(message.after + 1)...message.through] }
        return message.commits.flatMap { commit in
            commit.proof.presentOffsets.map(commit.header.sequence(at:)).map { $0...$0 }
        }
    }
}

extension SyncReport: CustomStringConvertible {
    package var description: String {
        let named: [String] = differences.prefix(3).map(\.scope.description)
        let others: Int = differences.count + omittedScopes - named.count
        let scopes: String =
            named.joined(separator: ", ") + (others > 0 ? " and \(others) more" : "")
        return "\(scopes) differed; received \(total.received) and sent \(total.sent) records"
            + " in \(total.bytes) bytes, found with \(digestBytes) bytes of digests"
    }
}
