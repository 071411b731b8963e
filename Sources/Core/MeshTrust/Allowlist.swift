// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// The documents that remain valid although the key that signed them has been retired.
///
/// A signature does not prove when it was made. An operator who retires a key therefore lists what
/// it has legitimately signed so far, and every other signature by it is invalid. The root document
/// contains the list's hash, so both change together. See the article `TrustDocuments`.
package struct Allowlist: Hashable, Sendable {
    package static let countMax = 524_288

    /// The entries in ascending order, as they are stored and sent.
    package let encoded: [UInt8]

    /// The hash by which a root document refers to the list, even an empty one.
    package let hash: Digest

    /// The caller has checked the number of entries.
    package init(_ entries: some Sequence<Digest>) {
        var writer = WireWriter()
        for entry in Set(entries).sorted() { writer.append(entry) }
        encoded = writer.bytes
        hash = Blake2b.hash(encoded)
        precondition(count <= Self.countMax, "the caller checks the count")
    }

    /// Decodes concatenated hashes, which must be strictly ascending.
    package init(decoding bytes: [UInt8]) throws(TrustError) {
        guard bytes.count <= Self.countMax * 32 else {
            throw .malformed(
                "list of retained signatures",
                .tooLong("entries", bytes.count / 32, limit: Self.countMax))
        }
        do throws(WireError) {
            var reader = WireReader(bytes)
            var last: Digest?
            while reader.left > 0 {
                let entry: Digest = try reader.bytes32()
                if let last, last >= entry { throw .unordered("entries") }
                last = entry
            }
        } catch {
            throw .malformed("list of retained signatures", error)
        }
        encoded = bytes
        hash = Blake2b.hash(bytes)
    }

    /// The entry for a document: the hash of its signed message, with a zero mesh ID.
    package static func entry(of body: [UInt8], for context: SigningContext) -> Digest {
        Blake2b.hash(context.message(mesh: .zero, body: body))
    }

    package var count: Int { encoded.count / 32 }

    package func contains(_ entry: Digest) -> Bool {
        let index: Int = (0..<count).partitionPoint { self[$0] >= entry }
        return index < count && self[index] == entry
    }

    package var entries: [Digest] { (0..<count).map { self[$0] } }

    private subscript(index: Int) -> Digest {
        guard let entry = Digest(encoded[index * 32..<index * 32 + 32]) else {
            preconditionFailure("a digest has 32 bytes")
        }
        return entry
    }
}
