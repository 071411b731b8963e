// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// Notes which of this server's own logs it had lost, and a peer has returned.
///
/// The peer omits superseded records, and their successors may have been lost with this server's
/// disk. The frontier of such a log therefore does not show that the server has a write.
package enum ReturnedLogs {
    /// The name of the metadata that exists for a returned log.
    package static func name(of log: LogName) -> String {
        "returned \(log.scope) \(log.author.generation)"
    }

    /// This server's logs of which a message, or a summary in it, knows more than the store.
    static func logs(in message: CommitsMessage, at node: NodeID, before work: Workspace)
        -> [LogName]
    {
        guard message.author.node == node else { return [] }
        let ends: [Dot] =
            message.author.generation.isSummary
            ? message.commits.flatMap(\.header.inheritedEnds)
            : [Dot(author: message.author, sequence: message.through)]
        // A peer that lags may resend a log that this server has removed as spent.
        let generations: ScopeGenerations = work.generations(in: message.scope)
        return ends.compactMap { end in
            let log = LogName(scope: message.scope, author: end.author)
            let isKnown: Bool =
                end.sequence <= work.head(log).frontier
                || generations.isSummarised(end.author, through: end.sequence)
            return isKnown ? nil : log
        }
    }

    static func add(_ logs: [LogName], to work: inout Workspace) {
        for log in logs { work.setMetadata(name(of: log), to: [1]) }
    }
}
