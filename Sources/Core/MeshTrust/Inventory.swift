// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// The commits that remain valid in one log of a revoked server.
///
/// A revocation cuts each log off at a sequence number, but a thief of the server's key could still
/// sign different commits below the cutoff. The revocation therefore also refers to sorted lists of
/// the hashes of the commits that existed then. The format is in the article `TrustDocuments`.
package struct Inventory: Sendable {
    /// The namespace that stores the lists. Each has the same audience as its log.
    package static let namespace = "_inventory"
    package static let contentType = "application/vnd.mesh.inventory"
    /// The maximum number of commits per list.
    package static let commitsMax = 2700
    /// The maximum number of lists per log.
    package static let listsMax = 255
    /// A list is named by this many leading bytes of its hash.
    package static let nameByteCount = 20
    /// The length of a truncated commit hash. The key's holder can choose both commits of a
    /// collision, so the hash must resist a birthday attack.
    private static let idByteCount = 24

    private let lists: [[UInt8]]

    /// Creates the union of the lists.
    package init(_ lists: [[UInt8]]) { self.lists = lists }

    /// Splits a log's commit hashes, given in log order, into lists.
    ///
    /// - Returns: no lists if there are too many commits.
    package static func lists(of commits: [Digest]) -> [[UInt8]] {
        guard commits.count <= commitsMax * listsMax else { return [] }
        return commits.chunks(of: commitsMax).map { chunk in
            chunk.map(prefix).sorted { $0.lexicographicallyPrecedes($1) }.flatMap(\.self)
        }
    }

    /// Whether any list contains the commit, so that it remains valid.
    package func lists(_ commit: Digest) -> Bool {
        let truncated = Self.prefix(commit)
        return lists.contains { Self.binarySearch(truncated, $0) }
    }

    private static func prefix(_ id: Digest) -> [UInt8] { Array(id.array.prefix(idByteCount)) }

    private static func binarySearch(_ id: [UInt8], _ list: [UInt8]) -> Bool {
        func entry(_ index: Int) -> ArraySlice<UInt8> {
            list[(index * idByteCount)..<((index + 1) * idByteCount)]
        }
        let count = list.count / idByteCount
        let index = (0..<count).partitionPoint { !entry($0).lexicographicallyPrecedes(id) }
        return index < count && entry(index).elementsEqual(id)
    }

    package static func name(of list: [UInt8]) -> [UInt8] {
        Array(Blake2b.hash(list).array.prefix(nameByteCount))
    }

    /// The scope that stores the lists for logs in `scope`.
    package static func scope(of scope: Scope) -> Scope {
        Scope(namespace: namespace, audience: scope.audience)
    }

    package static func key(of name: [UInt8]) -> RecordKey {
        // Hexadecimal digits always form a valid key.
        guard let key = try? RecordKey(Hex.encode(name)) else {
            preconditionFailure("a hexadecimal name is a valid key")
        }
        return key
    }
}
