// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A server's statement of which erasures (an operator's orders to destroy keys) of one scope it
/// has carried out. The article `SiteRecords` has the layout.
package struct ErasureReceipt: Hashable, Sendable {
    package enum Outcome: UInt8, Sendable {
        /// The bytes have left its files.
        case scrubbed = 1
        /// The rows are deleted, but the files belong to a database server.
        case rowsDeleted
        /// Its own files are clean, but its data directory holds a backup from a migration.
        case backupRemains
    }

    /// How many erasures are listed by ID. One hash covers the older ones.
    package static let listedIDsMax = 16
    private static let idByteCount = 16
    package static let contentType = "application/vnd.mesh.erasure-receipt"

    package let outcome: Outcome
    private let olderHash: Digest
    private let newestIDs: [String]

    /// - Parameter erasures: The IDs of the completed erasures, newest first.
    package init(_ outcome: Outcome, for erasures: [String]) {
        self.outcome = outcome
        olderHash = Self.hash(erasures.dropFirst(Self.listedIDsMax))
        newestIDs = Array(erasures.prefix(Self.listedIDsMax))
    }

    /// Its key in the `_status` scope of the server's site.
    package static func key(of node: NodeID, for scope: Scope) throws(KeyError) -> RecordKey {
        try RecordKey("erased/\(node)/\(scope)")
    }

    /// Which of a scope's erasures, given newest first, the server has certainly completed.
    package func confirmed(among erasures: [String]) -> Set<String> {
        let older = erasures.drop { $0 != newestIDs.last }.dropFirst()
        let listed = Set(newestIDs).intersection(erasures)
        return Self.hash(older) == olderHash ? listed.union(older) : listed
    }

    private static func hash(_ erasures: ArraySlice<String>) -> Digest {
        Blake2b.hash(erasures.flatMap { Hex.decode($0) ?? [] })
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.u8(outcome.rawValue)
        writer.append(olderHash)
        writer.count(newestIDs.count)
        for id in newestIDs { writer.append(Hex.decode(id) ?? []) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("receipt version") }
        guard let outcome = Outcome(rawValue: try reader.u8()) else { throw .invalid("outcome") }
        self.outcome = outcome
        olderHash = try reader.bytes32()
        var newestIDs: [String] = []
        for _ in 0..<(try reader.count("erasures", limit: Self.listedIDsMax)) {
            newestIDs.append(Hex.encode(try reader.take(Self.idByteCount)))
        }
        try reader.finish()
        self.newestIDs = newestIDs
    }
}
