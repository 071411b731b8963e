// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// The subset of shared scopes that one anti-entropy round compares (on the wire, a "window").
///
/// A site's scopes fit in one subset. Central servers share the scopes of every site, so they
/// rotate through several subsets to keep each scope list within one message.
package struct ScopeSubset: Hashable, Sendable {
    package static let countMax = 4096
    /// The target number of scopes per subset.
    package static let scopes = SyncSpecification.scopesMax / 2
    package static let all = ScopeSubset(index: 0, count: 1)

    package let index: Int
    package let count: Int

    private init(index: Int, count: Int) {
        self.index = index
        self.count = count
    }

    /// - Parameter scopes: The total number of shared scopes.
    init(round: Int, scopes: Int) {
        count = min(max(1, (scopes + Self.scopes - 1) / Self.scopes), Self.countMax)
        index = round % count
    }

    /// Scopes are assigned by the hash of their name, so both sides agree.
    package func contains(_ scope: Scope) -> Bool {
        if count == 1 { return true }
        let hash = Blake2b.hash(Array(scope.description.utf8)).array.prefix(8)
        return hash.reduce(0) { $0 << 8 | UInt64($1) } % UInt64(count) == UInt64(index)
    }

    func encode(to writer: inout WireWriter) {
        writer.varint(UInt64(index))
        writer.varint(UInt64(count))
    }

    init(from reader: inout WireReader) throws(WireError) {
        index = try reader.count("window", limit: Self.countMax)
        count = try reader.count("windows", limit: Self.countMax)
        guard index < count else { throw .invalid("window") }
    }
}
