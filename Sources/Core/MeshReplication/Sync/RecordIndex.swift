// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The Merkle trees that anti-entropy reads. The store provides them within one read transaction.
package protocol RecordIndex {
    /// The scopes that have any log, in ascending order.
    func scopes() throws -> [Scope]

    /// Like `scopes()`, but without the scopes of other sites.
    func scopes(ofSites sites: Set<String>) throws -> [Scope]

    func trie(of scope: Scope) throws -> AuthorTrie

    /// The hashes of the sixteen children of a node of an author's tree; `level` is at least 1.
    func children(of author: Author, in scope: Scope, level: Int, index: UInt64) throws -> [Digest]

    func liveBits(of author: Author, in scope: Scope, leaf: UInt64) throws -> LeafBits
}

extension RecordIndex {
    /// Lists all scopes first. An index that may hold many sites keeps a `ScopeDirectory`.
    package func scopes(ofSites sites: Set<String>) throws -> [Scope] {
        ScopeDirectory(try scopes()).scopes(ofSites: sites)
    }
}

/// Describes records that this server should read from its store and send to a peer.
///
/// A log *forks* if its author signs two commits for one sequence number. The lower hash wins.
package enum StreamRequest: Hashable, Sendable {
    /// The live records of a log after a sequence number.
    case tail(Scope, Author, after: UInt64)
    /// Like `tail`, with the superseded records that carry idempotency keys. A neighbour (a server
    /// with the same clients) needs those to recognise a write that a client retries there.
    case history(Scope, Author, after: UInt64)
    /// Like `history`, for a range that a neighbour requests again because a relay omitted part.
    case backfill(Scope, Author, after: UInt64, through: UInt64)
    /// Individual records of a log, grouped by Merkle leaf.
    case dots(Scope, Author, [SyncPart.LeafEntry])

    /// The winning commits at some sequence numbers, even if they have no live records.
    case commits(Scope, Author, containing: [UInt64], withRecords: Bool)
    /// The signed headers that prove a fork of a log.
    case evidence(Scope, Author)
    /// The peer's own commits that lost a fork. `after` is a paging cursor, which starts at 0.
    case losers(of: NodeID, after: UInt64 = 0)

    /// The request as it is served to a neighbour.
    package var withRetryHistory: StreamRequest {
        guard case .tail(let scope, let author, let after) = self else { return self }
        return .history(scope, author, after: after)
    }

    /// Nil for `losers`, which may belong to any scope.
    package var scope: Scope? {
        switch self {
        case .tail(let scope, _, _), .dots(let scope, _, _), .commits(let scope, _, _, _),
            .evidence(let scope, _), .history(let scope, _, _), .backfill(let scope, _, _, _):
            scope
        case .losers: nil
        }
    }
}
