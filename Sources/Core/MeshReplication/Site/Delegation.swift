// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
internal import MeshTrust

/// The terms of a delegated token. Its secret carries them, so no server stores anything.
///
/// The article `SiteRecords` has the layout and the rules.
package struct Delegation: Hashable, Sendable {
    package struct Limits: Hashable, Sendable {
        /// The defaults, which are also the most that a guest can get.
        package static let standard: Limits = Limits(bodyBytes: 16 << 10, rate: 50)
        package static let highest: Limits = Limits(bodyBytes: 1 << 30, rate: 10_000)

        package let bodyBytes: Int
        /// Requests per second at each server.
        package let rate: Int

        package init(bodyBytes: Int, rate: Int) {
            self.bodyBytes = bodyBytes
            self.rate = rate
        }
    }

    /// The grant `_delegate:w` is the right to delegate. The namespace holds no records.
    package static let namespace: String = "_delegate"
    package static let standardSeconds: Int = 4 * 3600
    package static let secondsMax: Int = 24 * 3600
    /// For this long after its expiry, a token can pass its name on to a new one.
    package static let renewalDays: Int = 7
    /// How far the issuer's clock may be ahead. Without this limit, a token would last for years
    /// if a clock that was years ahead is corrected.
    private static let skewMilliseconds: UInt64 = 300_000

    /// The hash of the parent's secret.
    package let parent: Digest
    package let site: String
    package let name: String
    package let grants: [AppGrant]
    /// From the time of issue until the expiry, in milliseconds since 1970.
    package let period: Range<UInt64>
    package let limits: Limits

    package init(
        parent: Digest, site: String, name: String, grants: [AppGrant], period: Range<UInt64>,
        limits: Limits
    ) {
        self.parent = parent
        self.site = site
        self.name = name
        self.grants = grants
        self.period = period
        self.limits = limits
    }

    /// Of the built-in namespaces, a delegated token may only read content and run statements.
    package static func mayHold(_ grant: AppGrant) -> Bool {
        guard grant.isBuiltIn else { return true }
        return grant.right == .read
            && ["_content", NamespacePolicy.statementNamespace].contains(grant.namespace)
    }

    func hasBegun(at milliseconds: UInt64) -> Bool {
        milliseconds >= period.lowerBound - min(period.lowerBound, Self.skewMilliseconds)
    }

    package func isRenewable(at milliseconds: UInt64) -> Bool {
        let overdue: UInt64 = milliseconds - min(milliseconds, period.upperBound)
        return hasBegun(at: milliseconds) && overdue < UInt64(Self.renewalDays) * 86_400_000
    }

    /// Whether `token` is the parent, and may give all that these terms contain.
    package func isAllowed(by token: AppToken) -> Bool {
        let (seconds, most) = token.delegationCeiling
        return token.hash == parent && token.mayDelegate
            && token.limiting(expiry: period.upperBound) == period.upperBound
            && period.upperBound - period.lowerBound <= UInt64(seconds) * 1000
            && limits.bodyBytes <= most.bodyBytes && limits.rate <= most.rate
            && grants.allSatisfy { Self.mayHold($0) && token.mayPassOn($0, to: name) }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.append(parent)
        writer.short(site.utf8)
        writer.short(name.utf8)
        writer.u64(period.lowerBound)
        writer.u64(period.upperBound)
        writer.u32(UInt32(limits.bodyBytes))
        writer.u32(UInt32(limits.rate))
        writer.count(grants.count)
        for grant in grants { grant.encode(to: &writer) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("delegation version") }
        parent = try reader.bytes32()
        site = try reader.name("site")
        name = try reader.name("token")
        let issued: UInt64 = try reader.u64()
        let expires: UInt64 = try reader.u64()
        guard issued < expires else { throw .invalid("period") }
        period = issued..<expires
        limits = Limits(bodyBytes: Int(try reader.u32()), rate: Int(try reader.u32()))
        guard limits.bodyBytes > 0, limits.rate > 0 else { throw .invalid("limits") }
        grants = try AppGrant.list(from: &reader)
        try reader.finish()
    }
}

/// A `Delegation` with the signature of the server that issued it. Its text is the token's secret.
package struct SignedDelegation: Hashable, Sendable {
    /// No stored token's secret starts with this.
    package static let prefix: String = "d-"
    /// This limit keeps the secret within the 4,096 bytes of a cookie.
    package static let termsBytesMax: Int = 2048

    package let terms: Delegation
    private let document: SignedDocument

    package var issuer: NodeID { NodeID(document.key) }
    package var secret: String { Self.prefix + Base32.encode(document.encoded) }

    /// Returns nil if the terms are too long.
    package init?(_ terms: Delegation, key: SigningKey, mesh: MeshID) {
        let body: [UInt8] = terms.encoded
        guard body.count <= Self.termsBytesMax else { return nil }
        self.terms = terms
        document = SignedDocument(body, .delegation, key: key, mesh: mesh)
    }

    /// Decodes a secret without verifying it. Returns nil if it is malformed or of another kind.
    package init?(secret: String) {
        guard secret.hasPrefix(Self.prefix),
            let bytes = Base32.decode(secret.dropFirst(Self.prefix.count)),
            let document = try? SignedDocument(
                decoding: bytes, name: "delegation", limit: Self.termsBytesMax),
            let terms = try? Delegation(decoding: document.body)
        else { return nil }
        self.terms = terms
        self.document = document
    }

    /// The caller must also check that it trusts the `issuer`.
    package func isSigned(in mesh: MeshID) -> Bool { document.isSigned(for: .delegation, in: mesh) }
}
