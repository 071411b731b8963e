// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Reads and updates all purge lists of one scope. A purge list is a replicated record in which the
/// centre names the sequence numbers that every server should remove.
///
/// Each updated list gets a `writtenCount`: how many records had been written to the scope, as far
/// as its author knew. A server with a lower count knows that it should catch up before it purges.
package struct ScopePurgeLists: Sendable {
    /// A list would not fit in a record.
    package struct Overflow: Error {}

    private let scope: Scope
    private var lists: [RecordKey: PurgeList] = [:]
    /// The records to remove.
    package let dots: DotSet
    /// The last entry of each log that expired with a future timestamp. An operator's order to
    /// erase keys selects records by timestamp, so the order must name these entries explicitly.
    package let futureDated: DotSet
    /// The list that arrived last, with its position in the change feed; nil if there is none.
    package private(set) var newest: (list: PurgeList, position: FeedPosition)?

    /// - Parameter states: The records of the lists.
    package init(of scope: Scope, _ states: [KeyState]) {
        self.scope = scope
        var (dots, futureDated): ([Author: SequenceSet], [Author: SequenceSet]) = ([:], [:])
        for state in states {
            guard let node = PurgeList.node(of: state.key) else { continue }
            let list = PurgeList(merging: state.versions.map(\.record))
            lists[state.key] = list
            for (generation, set) in list.logs {
                let author = Author(node: node, generation: generation)
                if PurgeList.isFutureDated(state.key) {
                    futureDated[author] = set
                } else {
                    dots[author] = dots[author]?.union(set) ?? set
                }
            }
            let position = state.versions.map(\.position).max() ?? .beginning
            if position >= (newest?.position ?? .beginning) { newest = (list, position) }
        }
        (self.dots, self.futureDated) = (DotSet(dots), DotSet(futureDated))
    }

    /// The requests that add sequence numbers to the lists. Unchanged lists are not written.
    package func writes(
        adding additions: [Author: SequenceSet], futureDated: DotSet = DotSet(),
        writtenCount: UInt64
    ) throws(Overflow) -> [WriteRequest] {
        var grown: [RecordKey: PurgeList] = [:]
        for (author, set) in additions {
            if let alreadyListed = dots.logs[author], alreadyListed.union(set) == alreadyListed {
                continue
            }
            for (key, part) in splitByList(set, of: LogName(scope: scope, author: author)) {
                grown[key, default: lists[key] ?? PurgeList()].add(part, of: author.generation)
            }
        }
        for (author, set) in futureDated.logs {
            let key: RecordKey = PurgeList.futureDatedKey(of: LogName(scope: scope, author: author))
            grown[key, default: lists[key] ?? PurgeList()].add(set, of: author.generation)
        }
        return try writes(writing: grown, writtenCount: writtenCount)
    }

    /// The requests that remove all sequence numbers except `kept` from the lists.
    package func writes(
        keeping kept: DotSet, writtenCount: UInt64
    ) throws(Overflow) -> [WriteRequest] {
        var shrunk: [RecordKey: PurgeList] = lists.filter { !PurgeList.isFutureDated($0.key) }
            .mapValues { _ in PurgeList() }
        for (author, set) in dots.intersection(kept).logs {
            for (key, part) in splitByList(set, of: LogName(scope: scope, author: author)) {
                shrunk[key, default: PurgeList()].add(part, of: author.generation)
            }
        }
        return try writes(writing: shrunk, writtenCount: writtenCount)
    }

    /// Packs the changed lists into requests that each fit in one commit.
    private func writes(
        writing changed: [RecordKey: PurgeList], writtenCount: UInt64
    ) throws(Overflow) -> [WriteRequest] {
        var batches: [(writes: [Write], byteCount: Int)] = []
        for key in changed.keys.sorted(by: { $0.utf8.lexicographicallyPrecedes($1.utf8) }) {
            guard var list = changed[key], list.logs != lists[key]?.logs else { continue }
            list.writtenCount = writtenCount
            let body = list.encoded
            guard body.count <= Record.bodyBytesMax else { throw Overflow() }
            // The allowance covers the key and a version vector.
            let byteCount = body.count + 2048
            let combinedBytes: Int = (batches.last?.byteCount ?? 0) + byteCount
            if batches.isEmpty || combinedBytes > RuleLimits.sharedCommitBytesMax {
                batches.append(([], 0))
            }
            batches[batches.count - 1].writes.append(
                Write(.put, key, contentType: PurgeList.contentType, body: body))
            batches[batches.count - 1].byteCount += byteCount
        }
        return batches.map { WriteRequest(scope: PurgeList.scope(for: scope), writes: $0.writes) }
    }

    private func splitByList(_ set: SequenceSet, of log: LogName) -> [RecordKey: SequenceSet] {
        var parts: [RecordKey: SequenceSet] = [:]
        for range in set.prefix(through: RuleLimits.purgedSequenceMax).ranges {
            var first = range.lowerBound
            while first <= range.upperBound {
                let last = min(
                    range.upperBound,
                    ((first - 1) / PurgeList.sequencesPerList + 1) * PurgeList.sequencesPerList)
                parts[PurgeList.key(of: log, containing: first), default: SequenceSet()]
                    .append(first...last)
                first = last + 1
            }
        }
        return parts
    }
}
