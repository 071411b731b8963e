// SPDX-License-Identifier: Apache-2.0

package import MeshQuery

/// Is notified of each index change once queries can see it, and before `catchUp` returns.
///
/// It is called on the index's queue, so it must not call the index.
package protocol IndexObserver: Sendable {
    /// Whether the observer needs a namespace's changed rows. Capturing them costs extra reads.
    func observes(_ namespace: String) -> Bool
    func indexChanged(_ changes: [IndexChange], in namespace: String, matcher: RowMatcher)
    /// Any row may have changed.
    func indexReplaced(_ namespace: String)
}

extension QueryFootprint {
    /// Normalises the query's full-text search terms in the same way as indexed text.
    package init(_ query: Query) throws {
        self.init(query, words: TextFolding.tokens(of: try TextFolding.fold(query.text ?? "")))
    }
}
