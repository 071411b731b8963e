// SPDX-License-Identifier: Apache-2.0

/// A false statement that a Byzantine server with a valid key can sign or send.
///
/// A value's *context* is the version vector of what it supersedes. A *writer generation* is a
/// period in which a server appends to the same logs, and a *lineage* is a chain of generations.
package enum Lie: String, CaseIterable, Sendable {
    /// A value whose context has a sequence number that an honest server has not reached.
    case future
    /// A value whose context has a writer generation that never existed.
    case invention
    /// A generation that claims to have seen more of its predecessor's log than exists.
    case inheritance
    /// A log that starts near the highest sequence number.
    case jump
    /// Two branches of one log, each sent to half of the peers.
    case fork
    /// Two lineage summaries under one name that disagree about their generations.
    case seal
    /// Values of one key whose contexts form a cycle, sent to each peer in another order.
    case circle
    /// A value signed with a revoked server's stolen key, at a sequence number before its cutoff.
    case backdated
    /// One key written in more generations than a key may have siblings.
    case crowd
    /// A value under a namespace policy that nobody has signed.
    case policy
    /// A value in a namespace that only the centre may write.
    case grant
    /// A record that does not match the signed header.
    case forgery
    /// A claim to have more of an honest server's log than exists.
    case frontier
    /// Random bytes as a message.
    case noise
}
