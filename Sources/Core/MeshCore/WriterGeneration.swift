// SPDX-License-Identifier: Apache-2.0

/// A period in which a node appends to the same logs.
///
/// A node that cannot verify that it still has its latest writes starts a new generation, so that
/// it never reuses a sequence number. The value is random and only has to be unique: no rule ranks
/// generations, so none depends on a clock. A generation's first commit in each scope records what
/// it knows of the node's earlier generations.
public struct WriterGeneration: Hashable, Comparable, Sendable {
    /// The number that identifies the generation.
    public let value: UInt64

    /// Wraps a value that was read from a file or a message.
    public init(_ value: UInt64) { self.value = value }

    /// Creates a writable generation from random bits. It is never a summary.
    public init(random bits: UInt64) { value = WriterGeneration(bits).isSummary ? ~bits : bits }

    /// Creates a summary generation from the lower 48 bits of `bits`.
    public init(summary bits: UInt64) { value = bits | Self.firstSummary.value }

    /// Values from this one upwards are reserved for summaries.
    public static let firstSummary = WriterGeneration(0xffff << 48)

    /// Whether this is a summary: a generation without records, which only lists the node's earlier
    /// generations so that their logs can be dropped.
    public var isSummary: Bool { self >= Self.firstSummary }

    /// Orders by value, which gives lists a canonical encoding. The order is not chronological.
    public static func < (lhs: WriterGeneration, rhs: WriterGeneration) -> Bool {
        lhs.value < rhs.value
    }
}

extension WriterGeneration: CustomStringConvertible {
    /// The value in hexadecimal.
    public var description: String { String(value, radix: 16) }
}
