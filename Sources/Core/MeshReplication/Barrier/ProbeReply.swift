// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// What a replica's disk has of a listing.
package struct Coverage: Hashable, Sendable {
    /// Whether the replica's digest of the scope equals the listing's.
    package var isEqual: Bool = false
    /// Whether each log that is not covered has yet to reach the records that were listed.
    package var isBehind: Bool = true
    /// For each log of the listing, whether the replica has every record or a successor of it.
    package var covered: [Bool] = []

    package init() {}
}

/// What a replica's store has found for a listing.
package struct ListingCheck: Sendable {
    package let coverage: Coverage
    /// The scope's revision at the replica.
    package let revision: [UInt8]

    package init(_ coverage: Coverage, revision: [UInt8]) {
        self.coverage = coverage
        self.revision = revision
    }
}

/// A replica's reply to a `Probe`. It is signed, so that a relay cannot forge it.
package struct ProbeReply: Hashable, Sendable {
    package let holder: NodeID
    package let scope: Scope
    /// The id of the listing.
    package let listing: Digest
    /// This changes whenever the replica may have lost records since its earlier replies.
    package let epoch: UInt64
    package let coverage: Coverage
    package let signature: Signature

    package init(
        to listing: ScopeListing, _ coverage: Coverage, epoch: UInt64, key: SigningKey, mesh: MeshID
    ) {
        holder = key.publicKey.node
        scope = listing.scope
        self.listing = listing.id
        self.epoch = epoch
        self.coverage = coverage
        let body: [UInt8] = Self.body(
            holder, scope, listing: self.listing, epoch: epoch, coverage: coverage)
        signature = key.sign(body, for: .barrier, in: mesh)
    }

    private static func body(
        _ holder: NodeID, _ scope: Scope, listing: Digest, epoch: UInt64, coverage: Coverage
    ) -> [UInt8] {
        var writer = WireWriter(reserving: 256)
        writer.append(holder)
        writer.scope(scope)
        writer.append(listing)
        writer.u64(epoch)
        writer.flag(coverage.isEqual)
        writer.flag(coverage.isBehind)
        writer.count(coverage.covered.count)
        for isCovered in coverage.covered { writer.flag(isCovered) }
        return writer.bytes
    }

    private var body: [UInt8] {
        Self.body(holder, scope, listing: listing, epoch: epoch, coverage: coverage)
    }

    package var encoded: [UInt8] { body + signature.bytes }

    /// Does not check the signature; call `isAuthentic` for that.
    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        holder = try reader.bytes32()
        scope = try reader.scope()
        listing = try reader.bytes32()
        epoch = try reader.u64()
        var coverage = Coverage()
        coverage.isEqual = try reader.flag("equal")
        coverage.isBehind = try reader.flag("behind")
        for _ in 0..<(try reader.count("logs", limit: ScopeListing.logsMax)) {
            coverage.covered.append(try reader.flag("covered"))
        }
        self.coverage = coverage
        signature = try reader.signature()
        try reader.finish()
    }

    package func isAuthentic(in mesh: MeshID) -> Bool {
        VerifyingKey(holder).verify(signature, of: body, for: .barrier, in: mesh)
    }
}
