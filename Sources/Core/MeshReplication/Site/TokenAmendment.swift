// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A change to a stored token that keeps its secret. The article `SiteRecords` has the layout.
///
/// The expiry and the grants change separately. An extension therefore neither undoes a concurrent
/// change of grants, nor vouches for grants that another server has written.
package struct TokenAmendment: Hashable, Sendable {
    package enum Change: Hashable, Sendable {
        /// In milliseconds since 1970, or 0 for never.
        case expiry(UInt64)
        case grants([AppGrant])
    }

    package static let prefix: String = "amended/"
    /// The expiry of a suspended token. It has passed on every clock, and for every release.
    package static let suspension: UInt64 = 1

    /// The hash of the token's secret.
    package let hash: Digest
    package let revision: UInt64
    package let change: Change

    package init(of hash: Digest, revision: UInt64, _ change: Change) {
        self.hash = hash
        self.revision = revision
        self.change = change
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("amendment version") }
        hash = try reader.bytes32()
        revision = try reader.u64()
        switch try reader.u8() {
        case 1: change = .expiry(try reader.u64())
        case 2: change = .grants(try AppGrant.list(from: &reader))
        default: throw .invalid("amendment kind")
        }
        try reader.finish()
    }

    package var changesExpiry: Bool { if case .expiry = change { true } else { false } }

    package var key: String {
        let kind: String = changesExpiry ? "expiry" : "grants"
        return "\(Self.prefix)\(Hex.encode(hash.array.prefix(16)))/\(kind)/\(revision)"
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.append(hash)
        writer.u64(revision)
        switch change {
        case .expiry(let time):
            writer.u8(1)
            writer.u64(time)
        case .grants(let grants):
            writer.u8(2)
            writer.count(grants.count)
            for grant in grants { grant.encode(to: &writer) }
        }
        return writer.bytes
    }
}

extension TokenAmendment: Comparable {
    package static func < (lhs: TokenAmendment, rhs: TokenAmendment) -> Bool {
        lhs.revision == rhs.revision
            ? lhs.encoded.lexicographicallyPrecedes(rhs.encoded) : lhs.revision < rhs.revision
    }
}

extension AppToken {
    package var isSuspended: Bool { expires == TokenAmendment.suspension }

    /// The result does not depend on the order of the amendments.
    package func amended(by amendments: [TokenAmendment]) -> AppToken {
        var expires: UInt64 = expires
        var grants: [AppGrant] = grants
        for amendment in amendments.sorted() where amendment.hash == hash {
            switch amendment.change {
            case .expiry(let time): expires = time
            case .grants(let new): grants = new
            }
        }
        return AppToken(name: name, hash: hash, expires: expires, grants: grants)
    }
}
