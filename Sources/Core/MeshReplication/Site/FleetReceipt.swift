// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshTrust

/// A server's report of the fleet changes (an operator's changes to site groups and seed addresses)
/// that it has applied. See the article `FleetChangeFormat`.
package struct FleetReceipt: Equatable, Sendable {
    package static let contentType = "application/vnd.mesh.fleet-receipt"

    /// The `FleetState.groupsVersion` of the server's site.
    package let groups: Digest
    /// The hash of the seed change; zero if there is none.
    package let seeds: Digest
    /// Whether the server keeps its previous seeds, because none of the new ones has worked yet.
    package let keepsPreviousSeeds: Bool

    package init(_ state: FleetState, site: String, keepsPreviousSeeds: Bool = false) {
        groups = state.groupsVersion(of: site)
        seeds = state.seedChange?.id ?? .zero
        self.keepsPreviousSeeds = keepsPreviousSeeds
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("fleet receipt version") }
        (groups, seeds) = (try reader.bytes32(), try reader.bytes32())
        keepsPreviousSeeds = try reader.flag("seed state")
        try reader.finish()
    }

    /// The key of a server's receipt in the `_status` scope of its site.
    package static func key(of node: NodeID) throws(KeyError) -> RecordKey {
        try RecordKey("fleet/\(node)")
    }

    /// Whether no change concerns the server.
    package var isEmpty: Bool { groups == .zero && seeds == .zero }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.append(groups)
        writer.append(seeds)
        writer.flag(keepsPreviousSeeds)
        return writer.bytes
    }
}
