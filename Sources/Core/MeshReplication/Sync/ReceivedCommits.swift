// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A peer's message of commits, with the kind of sender and cached results of signature checks.
package struct ReceivedCommits: Sendable {
    /// The kind of sender, which decides whether the message may omit superseded records.
    package enum Sender: Sendable {
        /// The author, or a source on this machine.
        case author
        /// Another server with the same clients, which sends the superseded records that it has.
        case neighbour
        /// Any other server, which sends live records only.
        case otherSite
    }

    /// Applies a check to each commit, on any threads, and returns the results in the same order.
    package typealias Map = ([Commit], @Sendable (Commit) -> VerifiedCommit?) -> [VerifiedCommit?]

    package let message: CommitsMessage
    package let sender: Sender
    /// The results of `verifyingAhead` in the mesh `verifiedIn`, by index. Nil marks a forgery.
    private var results: [Int: VerifiedCommit?] = [:]
    private var verifiedIn: MeshID?

    package init(_ message: CommitsMessage, from sender: Sender = .author) {
        (self.message, self.sender) = (message, sender)
    }

    package var verifiedCount: Int { results.count }

    /// Verifies each message's commits that end after its sequence number, and returns the messages
    /// with the results for `verified(at:in:)`. One call of `map` covers all messages.
    package static func verifyingAhead(
        _ batch: [(received: ReceivedCommits, after: UInt64)], in mesh: MeshID, using map: Map
    ) -> [ReceivedCommits] {
        let wanted: [ArraySlice<Commit>] = batch.map { received, after in
            received.message.commits.drop { $0.header.last <= after }
        }
        var results: ArraySlice<VerifiedCommit?> = ArraySlice(
            map(wanted.flatMap { $0 }, { VerifiedCommit($0, in: mesh) }))
        return zip(batch, wanted).map { entry, commits in
            var received: ReceivedCommits = entry.received
            received.results = Dictionary(uniqueKeysWithValues: zip(commits.indices, results))
            received.verifiedIn = mesh
            results = results.dropFirst(commits.count)
            return received
        }
    }

    /// Returns one of the commits, or nil if it is forged. Verifies it unless that was done ahead.
    package func verified(at index: Int, in mesh: MeshID) -> VerifiedCommit? {
        if verifiedIn == mesh, let result = results[index] { return result }
        return VerifiedCommit(message.commits[index], in: mesh)
    }
}
