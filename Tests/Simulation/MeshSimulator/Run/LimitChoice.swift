// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshStore

/// Which size limits the stores of a scenario have.
enum LimitChoice: String, Sendable {
    /// The limits of a real server, which few runs reach.
    case real
    /// A catch-up message has one commit, and a server retains ten records that it has overwritten.
    case small
    /// The seed chooses each limit between those two.
    case random

    /// The draws have their own generator, so that they shift no other.
    func limits(seed: UInt64) -> SizeLimits {
        var generator = SeededGenerator(seed: seed.byteSwapped ^ 1)
        func choose(_ smallestFirst: [Int], real: Int) -> Int {
            switch self {
            case .real: return real
            case .small: return smallestFirst[0]
            case .random:
                let choices: [Int] = smallestFirst + [real]
                return choices[Int(generator.next() % UInt64(choices.count))]
            }
        }
        var limits = SizeLimits()
        limits.commitsBytes = choose([256, 1024, 4096], real: limits.commitsBytes)
        limits.commitsPerRead = choose([2, 8], real: limits.commitsPerRead)
        // A trim relaxes the checks of retries and revocations, so most seeds have none.
        limits.undoDivisor = choose([2000, 500, 1, 1], real: limits.undoDivisor)
        return limits
    }
}
