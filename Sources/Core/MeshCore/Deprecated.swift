// SPDX-License-Identifier: Apache-2.0

/// The former name of `WriterGeneration`.
@available(*, deprecated, renamed: "WriterGeneration")
public typealias Life = WriterGeneration

extension WriterGeneration {
    /// The former name of `init(random:)`.
    @available(*, deprecated, renamed: "init(random:)")
    public init(drawn bits: UInt64) { self.init(random: bits) }

    /// The former name of `init(summary:)`.
    @available(*, deprecated, renamed: "init(summary:)")
    public init(sealing bits: UInt64) { self.init(summary: bits) }

    /// The former name of `firstSummary`.
    @available(*, deprecated, renamed: "firstSummary")
    public static var firstSeal: WriterGeneration { firstSummary }

    /// The former name of `isSummary`.
    @available(*, deprecated, renamed: "isSummary")
    public var isSeal: Bool { isSummary }
}

extension Author {
    /// The former name of `generation`.
    @available(*, deprecated, renamed: "generation")
    public var life: WriterGeneration { generation }

    /// The former name of `init(node:generation:)`.
    @available(*, deprecated, renamed: "init(node:generation:)")
    public init(node: NodeID, life: WriterGeneration) { self.init(node: node, generation: life) }
}

extension Scope {
    /// The former name of `isBuiltIn`.
    @available(*, deprecated, renamed: "isBuiltIn")
    public var isOfMesh: Bool { isBuiltIn }
}

extension Address {
    /// The former name of `isLinkLocal`.
    @available(*, deprecated, renamed: "isLinkLocal")
    public var isOfOneSegment: Bool { isLinkLocal }
}

extension IPNetwork {
    /// The former name of `privateNetworks`.
    @available(*, deprecated, renamed: "privateNetworks")
    public static var ofOwnNetworks: [IPNetwork] { privateNetworks }
}
