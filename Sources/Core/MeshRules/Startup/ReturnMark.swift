// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// A number that changes whenever a peer returns part of this server's own logs.
///
/// The peer omits superseded records, and their successors may have been lost with this server's
/// disk. A frontier therefore vouches only for writes that were made under the present mark.
package enum ReturnMark {
    /// The name of the metadata that holds it.
    package static let name: String = "returned"

    /// Returns 0 if nothing was ever returned.
    package static func value(of metadata: [UInt8]?) -> UInt64 {
        (metadata ?? []).reduce(0) { $0 << 8 | UInt64($1) }
    }

    static func renew(
        after message: CommitsMessage, _ outcome: IngestOutcome, in work: inout Workspace,
        _ context: RuleContext, input: RuleInput
    ) {
        guard message.author.node == context.node, outcome.hasAdvanced else { return }
        // A peer that lags may resend a log that this server has removed as spent.
        let generations: ScopeGenerations = work.generations(in: message.scope)
        if generations.isSummarised(message.author, through: message.through) { return }
        // The spare epoch serves only as a random value here.
        work.setMetadata(name, to: input.spareEpoch)
    }
}
