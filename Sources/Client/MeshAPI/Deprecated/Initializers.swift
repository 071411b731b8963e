// SPDX-License-Identifier: Apache-2.0

// Initializers of release bf53ad9.

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

extension AddressView {
    /// Takes the discovery source and the code as strings.
    @available(*, deprecated, message: "pass StableCode values") @_disfavoredOverload
    public init(
        address: String, rung: String, node: String?, dials: Int, failures: Int, code: String?,
        error: String?
    ) {
        self.init(
            address: address, rung: StableCode(rawValue: rung), node: node, dials: dials,
            failures: failures, code: code.map { StableCode(rawValue: $0) }, error: error)
    }
}

extension ServerContentView {
    /// Takes the phase as a string.
    @available(*, deprecated, message: "pass a StableCode") @_disfavoredOverload
    public init(
        node: String, site: String, active: String?, target: String, phase: String,
        bytesHere: UInt64, bytesAll: UInt64, reason: String?, toldSeconds: Double?
    ) {
        self.init(
            node: node, site: site, active: active, target: target,
            phase: StableCode(rawValue: phase), bytesHere: bytesHere, bytesAll: bytesAll,
            reason: reason, toldSeconds: toldSeconds)
    }
}

extension WhyView {
    /// Takes the code as a string.
    @available(*, deprecated, message: "use init(_:_:detail:next:)")
    public init(_ subject: String, _ code: String, _ detail: String, next: String? = nil) {
        self.init(subject, StableCode(rawValue: code), detail: detail, next: next)
    }
}

extension RecordView {
    /// Takes the body as `Data`.
    @available(*, deprecated, message: "pass the body as [UInt8]") @_disfavoredOverload
    public init(
        scope: String, key: String, contentType: String, body: Data, etag: String, deleted: Bool,
        author: String, sequence: UInt64, writtenMs: UInt64, siblings: Int, cursor: String?
    ) {
        self.init(
            scope: scope, key: key, contentType: contentType, body: [UInt8](body), etag: etag,
            deleted: deleted, author: author, sequence: sequence, writtenMs: writtenMs,
            siblings: siblings, cursor: cursor)
    }
}

extension WriteView {
    /// Describes a write that was acknowledged locally.
    @available(*, deprecated, message: "pass ack and reached")
    public init(etags: [String], sequences: [UInt64], durableOn: [String]) {
        self.init(
            etags: etags, sequences: sequences, ack: "local", reached: true, durableOn: durableOn)
    }
}
