// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// The commits that stand of one log of a revoked server.
///
/// A cut ends a log. Whoever stole the server's key could still sign other commits for places
/// before it, so a revocation also names lists of the commits that stood when it was made, by their
/// hashes. Layout: the article `TrustDocuments`.
package struct Inventory: Sendable {
    /// The namespace of the lists; each has the audience of the log that it is of.
    package static let namespace = "_inventory"
    /// The media type of a list.
    package static let contentType = "application/vnd.mesh.inventory"
    /// Most commits of one list.
    package static let commitsMax = 2700
    /// Most lists of one log.
    package static let listsMax = 255
    /// Bytes of a list's name: the beginning of its hash.
    package static let nameByteCount = 20
    /// Bytes of a commit's identity that stand in a list. Who has the key can make two commits, so
    /// half as many bits have to be out of reach.
    private static let idByteCount = 24

    private let lists: [[UInt8]]

    /// Joins lists: what one of them names stands.
    package init(_ lists: [[UInt8]]) { self.lists = lists }

    /// Makes the lists of a log's commits, in the log's order.
    ///
    /// - Returns: none where there are more commits than lists can name.
    package static func lists(of commits: [Digest]) -> [[UInt8]] {
        guard commits.count <= commitsMax * listsMax else { return [] }
        return stride(from: 0, to: commits.count, by: commitsMax).map { start in
            commits[start..<min(start + commitsMax, commits.count)].map(prefix)
                .sorted { $0.lexicographicallyPrecedes($1) }.flatMap(\.self)
        }
    }

    /// Whether a commit stands.
    package func lists(_ commit: Digest) -> Bool {
        let wanted = Self.prefix(commit)
        return lists.contains { Self.holds(wanted, $0) }
    }

    private static func prefix(_ id: Digest) -> [UInt8] { Array(id.array.prefix(idByteCount)) }

    private static func holds(_ id: [UInt8], _ list: [UInt8]) -> Bool {
        func entry(_ place: Int) -> ArraySlice<UInt8> {
            list[(place * idByteCount)..<((place + 1) * idByteCount)]
        }
        var (low, high) = (0, list.count / idByteCount)
        while low < high {
            let middle = (low + high) / 2
            if entry(middle).lexicographicallyPrecedes(id) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return low < list.count / idByteCount && entry(low).elementsEqual(id)
    }

    // MARK: Records

    /// The name of a list.
    package static func name(of list: [UInt8]) -> [UInt8] {
        Array(Blake2b.hash(list).array.prefix(nameByteCount))
    }

    /// Where a list is kept that is of a log in `scope`.
    package static func scope(of scope: Scope) -> Scope {
        Scope(namespace: namespace, audience: scope.audience)
    }

    /// The key of a list.
    package static func key(of name: [UInt8]) -> RecordKey {
        // Hexadecimal digits are always a key.
        guard let key = try? RecordKey(Hex.encode(name)) else {
            preconditionFailure("a list has a name")
        }
        return key
    }
}
