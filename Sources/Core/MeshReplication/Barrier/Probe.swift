// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// Part of one server's state of a scope. The article `Barriers` has the layout.
package struct ScopeListing: Hashable, Sendable {
    package static let logsMax: Int = 128
    package static let leavesMax: Int = 512
    package static let recordsMax: Int = 4096

    /// Live records of one log.
    package struct Log: Hashable, Sendable {
        package let author: Author
        /// These ascend, and there is at least one.
        package let sequences: [UInt64]
        /// The hash of the records' ids. It tells the branches of a fork apart.
        package let hash: Digest

        package static func hash(of ids: [Digest]) -> Digest {
            var writer = WireWriter(reserving: 32 * ids.count)
            for id in ids { writer.append(id) }
            return Blake2b.hash(writer.bytes)
        }

        package init(author: Author, sequences: [UInt64], hash: Digest) {
            self.author = author
            self.sequences = sequences
            self.hash = hash
        }
    }

    package let scope: Scope
    /// The scope's digest, if the source has computed it.
    package var root: Digest?
    package var logs: [Log] = []
    /// Keeps a relay from answering with the reply to an earlier listing of the same records.
    package var nonce: UInt64 = 0

    package init(scope: Scope) { self.scope = scope }

    package var id: Digest { Blake2b.hash(encoded) }

    package var encoded: [UInt8] {
        var writer = WireWriter(reserving: 256)
        writer.u64(nonce)
        writer.scope(scope)
        writer.flag(root != nil)
        if let root { writer.append(root) }
        writer.count(logs.count)
        for log in logs {
            writer.author(log.author)
            writer.append(log.hash)
            SyncPart.encode(SyncPart.entries(log.sequences), to: &writer)
        }
        return writer.bytes
    }

    package init(from reader: inout WireReader) throws(WireError) {
        nonce = try reader.u64()
        scope = try reader.scope()
        if try reader.flag("has root") { root = try reader.bytes32() as Digest }
        var (leavesLeft, recordsLeft) = (Self.leavesMax, Self.recordsMax)
        for _ in 0..<(try reader.count("logs", limit: Self.logsMax)) {
            let author: Author = try reader.author()
            let hash: Digest = try reader.bytes32()
            let leaves: [SyncPart.LeafEntry] = try SyncPart.leaves(&reader, limit: leavesLeft)
            let sequences: [UInt64] = leaves.flatMap(\.sequences)
            guard let last = sequences.last, last <= Dot.sequenceMax,
                sequences.count <= recordsLeft, leaves.allSatisfy({ $0.bits != LeafBits() })
            else { throw .invalid("listed records") }
            leavesLeft -= leaves.count
            recordsLeft -= sequences.count
            logs.append(Log(author: author, sequences: sequences, hash: hash))
        }
    }
}

/// Asks a replica whether it covers the records of a listing.
package struct Probe: Hashable, Sendable {
    package let target: AckRequest.Target
    /// A relay with several next hops takes the one with this number, modulo their count.
    package let lane: UInt8
    package let listing: ScopeListing

    package init(_ listing: ScopeListing, target: AckRequest.Target, lane: UInt8) {
        self.listing = listing
        self.target = target
        self.lane = lane
    }

    package var encoded: [UInt8] { [target.rawValue, lane] + listing.encoded }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        target = try reader.flag("target") ? .remote : .receiver
        lane = try reader.u8()
        listing = try ScopeListing(from: &reader)
        try reader.finish()
    }
}
