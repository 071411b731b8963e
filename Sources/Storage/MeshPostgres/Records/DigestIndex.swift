// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Supplies the Merkle digests for handling one anti-entropy message.
///
/// A changed scope's digests are recomputed only when the message first needs them. A site compares
/// few of the centre's thousands of scopes, so the cost of a message does not grow with the number
/// of sites, and a message about unchanged scopes needs no database at all.
final class DigestIndex: RecordIndex {
    /// A message that needs more refreshes than this probably compares everything.
    private static let singleRefreshesMax = 4

    private let records: PostgresRecords
    private var seen: Set<Scope> = []
    private var refreshes = 0

    init(_ records: PostgresRecords) { self.records = records }

    func scopes() -> [Scope] { records.digests.scopes }

    func scopes(ofSites sites: Set<String>) -> [Scope] { records.digests.scopes(ofSites: sites) }

    func trie(of scope: Scope) throws -> AuthorTrie {
        try refresh(scope)
        return records.digests.trie(of: scope)
    }

    func children(of author: Author, in scope: Scope, level: Int, index: UInt64) throws -> [Digest]
    {
        try refresh(scope)
        return try records.read {
            try $0.children(of: author, in: scope, level: level, index: index)
        }
    }

    func liveBits(of author: Author, in scope: Scope, leaf: UInt64) throws -> LeafBits {
        try records.read { try $0.liveBits(of: author, in: scope, leaf: leaf) }
    }

    private func refresh(_ scope: Scope) throws {
        guard seen.insert(scope).inserted, records.digests.isStale(scope) else { return }
        refreshes += 1
        let scopes = refreshes > Self.singleRefreshesMax ? records.digests.staleScopes : [scope]
        try records.refreshDigests(of: scopes)
        seen.formUnion(scopes)
    }
}
