// SPDX-License-Identifier: Apache-2.0

/// A message of commits, with what the link says about its origin.
package struct ReceivedCommits: Sendable {
    /// Who sent it. That decides which superseded records it may lack.
    package enum Sender: Sendable {
        /// The author, or a source on this machine.
        case author
        /// Another server with the same clients, which sends the superseded records that it has.
        case neighbour
        /// Any other server, which sends live records only.
        case otherSite
    }

    /// What was sent.
    package let message: CommitsMessage
    /// Who sent it.
    package let sender: Sender

    /// Describes a message.
    package init(_ message: CommitsMessage, from sender: Sender = .author) {
        (self.message, self.sender) = (message, sender)
    }
}
