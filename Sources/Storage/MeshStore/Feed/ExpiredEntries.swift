// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

extension RecordSnapshot {
    /// Counts the entries of an append-only namespace that expired before a change-feed consumer
    /// read them. These are the skipped sequence numbers on the centre's lists of purged records.
    func expiredCount(
        among skipped: [Author: [ClosedRange<UInt64>]], in scope: Scope, root: RootDocument
    ) throws -> UInt64 {
        let states: [KeyState] = try purgeListStates(of: scope)
        guard !states.isEmpty, let key = SystemNamespaces.policyKey(of: scope.namespace) else {
            return 0
        }
        // Only append-only namespaces (merge kind `.log`) lose data by age. Elsewhere the purged
        // records were already overwritten or deleted, so they do not count.
        let policyBodies: [[UInt8]] = try versions(of: key).map(\.version.record.body)
        guard PolicyDocument.ordered(policyBodies, root: root).first?.policy.merge == .log else {
            return 0
        }
        let purgedDots: DotSet = ScopePurgeLists(of: scope, states).dots
        var count: UInt64 = 0
        for (author, ranges) in skipped {
            let all = SequenceSet(ranges)
            let notPurged: SequenceSet = all.subtracting(purgedDots.logs[author] ?? SequenceSet())
            for range in all.subtracting(notPurged).ranges {
                count &+= range.upperBound - range.lowerBound + 1
            }
        }
        return count
    }

    /// Whether a live record or a purge list proves that the scope existed at a position.
    func existed(_ scope: Scope, at position: FeedPosition) throws -> Bool {
        for (log, _) in try heads(in: scope, limit: .max) {
            let first: FeedPosition? = try firstFeedPosition(of: log, after: 0, limit: 1).position
            if let first, first <= position { return true }
        }
        return try purgeListStates(of: scope).flatMap(\.versions)
            .contains { $0.position <= position }
    }

    func hasPurgeLists(after position: FeedPosition, _ isFollowed: (Scope) -> Bool) throws -> Bool {
        try scopes().filter(isFollowed).flatMap(purgeListStates).flatMap(\.versions)
            .contains { $0.position > position }
    }

    private func purgeListStates(of scope: Scope) throws -> [KeyState] {
        try listAll(in: PurgeList.scope(for: scope), prefix: PurgeList.prefix(for: scope))
    }
}
