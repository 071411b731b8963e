// SPDX-License-Identifier: Apache-2.0

/// Decides which composite indexes a namespace has, from the cost of its queries in SQLite steps.
///
/// While there are fewer than `indexesMax` indexes, an expensive query gets an index at once
/// (`isEager`). After that, the policy sums the steps that queries waste for lack of an index A.
/// When the sum reaches `threshold`, A replaces the least recently used index B. However, B stays
/// if a query has used B since A was first needed. Each replacement doubles `threshold`, up to a
/// limit, so that alternating queries cause few builds.
package struct CompositePolicy: Sendable {
    /// Each index adds one B-tree entry to each record.
    package static let indexesMax = 8
    package static let replacementSteps = 10_000_000
    private static let thresholdMax = 64 * replacementSteps
    private static let candidatesMax = 64

    package enum Decision: Equatable {
        case skip
        case build(replacing: String?)
    }

    private struct Candidate {
        let since: Int
        var excessSteps = 0
    }

    /// A logical clock that counts queries, so that a jump of the wall clock has no effect.
    private var clock = 0
    private var lastUses: [String: Int] = [:]
    private var candidates: [String: Candidate] = [:]
    private var pending: Candidate?
    private var isEager = true
    private var threshold: Int = CompositePolicy.replacementSteps

    package init() {}

    package mutating func noteUse(of name: String) {
        clock += 1
        lastUses[name] = clock
    }

    /// - Returns: true if the caller must now call `decide` and `finish`.
    package mutating func noteMiss(of name: String, excessSteps: Int) -> Bool {
        clock += 1
        var candidate: Candidate = candidates.removeValue(forKey: name) ?? Candidate(since: clock)
        candidate.excessSteps += excessSteps
        if pending == nil, isEager || candidate.excessSteps >= threshold {
            pending = candidate
            return true
        }
        if candidates.count >= Self.candidatesMax,
            let least = candidates.min(by: { $0.value.excessSteps < $1.value.excessSteps })
        {
            candidates[least.key] = nil
        }
        candidates[name] = candidate
        return false
    }

    /// An index is replaced only if no query has used it since the new one was first needed.
    package mutating func decide(existing: [String]) -> Decision {
        lastUses = lastUses.filter { existing.contains($0.key) }
        if existing.count < Self.indexesMax { return .build(replacing: nil) }
        guard let pending, pending.excessSteps >= threshold,
            let oldest = existing.min(by: { lastUses[$0, default: 0] < lastUses[$1, default: 0] }),
            lastUses[oldest, default: 0] < pending.since
        else { return .skip }
        threshold = min(2 * threshold, Self.thresholdMax)
        return .build(replacing: oldest)
    }

    package mutating func finish(_ name: String, exists: Bool) {
        (pending, candidates[name], isEager) = (nil, nil, exists)
        if exists { noteUse(of: name) }
    }
}
