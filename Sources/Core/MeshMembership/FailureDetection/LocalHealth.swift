// SPDX-License-Identifier: Apache-2.0

/// Lifeguard's local health multiplier (§IV-A), which keeps a slow node from accusing others.
struct LocalHealth: Sendable {
    /// Zero is healthy.
    private(set) var score: Int = 0
    private let scoreMax: Int

    init(scoreMax: Int) { self.scoreMax = scoreMax }

    mutating func adjust(by points: Int) { score = min(max(0, score + points), scoreMax) }

    mutating func setWorst() { score = scoreMax }

    func scaled(_ timeout: Duration) -> Duration { timeout * (1 + score) }
}
