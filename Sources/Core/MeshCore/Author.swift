// SPDX-License-Identifier: Apache-2.0

/// A node in one writer generation. Each author appends to one log per scope.
public struct Author: Hashable, Comparable, Sendable {
    /// The encoded size: the node ID, then the generation.
    public static let byteCount = 40

    /// The node that signs.
    public let node: NodeID
    /// The node's writer generation.
    public let generation: WriterGeneration

    /// Creates an author.
    public init(node: NodeID, generation: WriterGeneration) {
        self.node = node
        self.generation = generation
    }

    /// Orders by node, then by generation.
    public static func < (lhs: Author, rhs: Author) -> Bool {
        lhs.node != rhs.node ? lhs.node < rhs.node : lhs.generation < rhs.generation
    }
}

extension Author: CustomStringConvertible {
    /// Short form for logs: eight digits of the node, then the generation in hexadecimal.
    public var description: String { "\(node.description.prefix(8)).\(generation)" }
}

/// Identifies one author's log in one scope.
public struct LogName: Hashable, Comparable, Sendable {
    /// The scope of the log's records.
    public let scope: Scope
    /// The log's only writer.
    public let author: Author

    /// Creates a log name.
    public init(scope: Scope, author: Author) {
        self.scope = scope
        self.author = author
    }

    /// Orders by scope, then by author.
    public static func < (lhs: LogName, rhs: LogName) -> Bool {
        lhs.scope != rhs.scope ? lhs.scope < rhs.scope : lhs.author < rhs.author
    }
}

extension LogName: CustomStringConvertible {
    /// Text such as `orders@site/s12 of 1f2e3d4c.7`.
    public var description: String { "\(scope) of \(author)" }
}

/// An author and a sequence number, which together identify one record within a scope.
public struct Dot: Hashable, Comparable, Sendable {
    /// Every decoder refuses higher sequence numbers, so that arithmetic on them cannot overflow.
    public static let sequenceMax: UInt64 = 1 << 62

    /// The record's writer.
    public let author: Author
    /// The record's position in the author's log, from 1.
    public let sequence: UInt64

    /// Creates a dot.
    public init(author: Author, sequence: UInt64) {
        self.author = author
        self.sequence = sequence
    }

    /// Orders by author, then by sequence.
    public static func < (lhs: Dot, rhs: Dot) -> Bool {
        lhs.author != rhs.author ? lhs.author < rhs.author : lhs.sequence < rhs.sequence
    }
}

extension Dot: CustomStringConvertible {
    /// The author and the sequence number, for logs.
    public var description: String { "\(author):\(sequence)" }
}
