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

    /// The same for all the lineage summaries of a scope.
    package static func name(ofSummariesIn scope: Scope) -> String { "returned \(scope)" }

    static func add(
        _ message: CommitsMessage, outcome: IngestOutcome, at node: NodeID, in work: inout Workspace
    ) {
        guard message.author.node == node, outcome.hasAdvanced else { return }
        if message.author.generation.isSummary {
            return work.setMetadata(name(ofSummariesIn: message.scope), to: [1])
        }
        // A peer that lags may resend a log that this server has removed as spent.
        let generations: ScopeGenerations = work.generations(in: message.scope)
        if generations.isSummarised(message.author, through: message.through) { return }
        work.setMetadata(name(of: message.log), to: [1])
    }
}
