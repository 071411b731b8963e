// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// What stands of the signatures of keys that a root document has retired.
///
/// Nobody can tell by a signature when it was made. So whoever retires a key, because it was stolen
/// or because its time has come, names what it had signed until then. Anything else of it, whenever
/// it turns up, counts nowhere. The root document holds the list's hash, so both change together.
/// Layout: the article `TrustDocuments`.
package struct Honours: Hashable, Sendable {
    /// Most entries.
    package static let countMax = 524_288
    /// The most entries that servers before wire version 4 accept.
    package static let legacyCountMax = 16_384

    /// The entries in ascending order, as they are stored and sent.
    package let encoded: [UInt8]

    /// The hash that a root document names; of an empty list too.
    package let hash: Digest

    /// Makes a list; the caller has checked the count.
    package init(_ entries: some Sequence<Digest>) {
        var writer = WireWriter()
        for entry in Set(entries).sorted() { writer.append(entry) }
        encoded = writer.bytes
        hash = Blake2b.hash(encoded)
        precondition(count <= Self.countMax, "the caller checks the count")
    }

    /// Decodes a list: its entries ascending, and nothing else.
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

    /// What a signed body is called in a list: the hash of what is signed, without the mesh.
    package static func name(of body: [UInt8], for context: SigningContext) -> Digest {
        Blake2b.hash(context.message(mesh: .zero, body: body))
    }

    /// How many entries there are.
    package var count: Int { encoded.count / 32 }

    /// Whether something stands.
    package func contains(_ name: Digest) -> Bool {
        var (low, high): (Int, Int) = (0, count)
        while low < high {
            let middle: Int = (low + high) / 2
            if self[middle] < name { low = middle + 1 } else { high = middle }
        }
        return low < count && self[low] == name
    }

    package var entries: [Digest] { (0..<count).map { self[$0] } }

    private subscript(index: Int) -> Digest {
        guard let entry = Digest(encoded[index * 32..<index * 32 + 32]) else {
            preconditionFailure("a digest has 32 bytes")
        }
        return entry
    }
}
