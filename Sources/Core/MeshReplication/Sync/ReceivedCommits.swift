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

    package let message: CommitsMessage
    package let sender: Sender
    /// The results of `verifyAhead` in the mesh `verifiedIn`, by index. Nil marks a forgery.
    private var results: [Int: VerifiedCommit?] = [:]
    private var verifiedIn: MeshID?

    package init(_ message: CommitsMessage, from sender: Sender = .author) {
        (self.message, self.sender) = (message, sender)
    }

    package var verifiedCount: Int { results.count }

    /// Verifies the commits that end after a sequence number, up to the first forgery, and
    /// remembers the results for `verified(at:in:)`.
    package mutating func verifyAhead(after sequence: UInt64, in mesh: MeshID) {
        if verifiedIn != mesh { (results, verifiedIn) = ([:], mesh) }
        let commits: [Commit] = message.commits
        guard let start = commits.firstIndex(where: { $0.header.last > sequence }) else { return }
        results.reserveCapacity(commits.count - start)
        for index in start..<commits.count {
            let result: VerifiedCommit? = verified(at: index, in: mesh)
            results.updateValue(result, forKey: index)
            if result == nil { return }
        }
    }

    /// Returns one of the commits, or nil if it is forged. Verifies it unless that was done ahead.
    package func verified(at index: Int, in mesh: MeshID) -> VerifiedCommit? {
        if verifiedIn == mesh, let result = results[index] { return result }
        return VerifiedCommit(message.commits[index], in: mesh)
    }
}
