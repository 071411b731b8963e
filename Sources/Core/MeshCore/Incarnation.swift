// SPDX-License-Identifier: Apache-2.0

/// Distinguishes a node's current process from its earlier ones.
///
/// As in SWIM, membership and discovery treat the higher incarnation as newer. The high half counts
/// starts. The low half is random, so that two clones of one disk do not collide. Logs use
/// `WriterGeneration` instead, which has no such order.
public struct Incarnation: Hashable, Comparable, Sendable {
    /// `start counter << 32 | random`.
    public let value: UInt64

    /// Wraps a value that was read from a file or a message.
    public init(_ value: UInt64) { self.value = value }

    /// Combines a start counter and 32 random bits.
    public init(start: UInt32, random: UInt32) { value = UInt64(start) << 32 | UInt64(random) }

    /// How many times the node has started.
    public var start: UInt32 { UInt32(truncatingIfNeeded: value >> 32) }

    /// Orders by start counter, then by the random bits.
    public static func < (lhs: Incarnation, rhs: Incarnation) -> Bool { lhs.value < rhs.value }
}
