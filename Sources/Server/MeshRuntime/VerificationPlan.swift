// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Predicts which commits of a message the store will need, so that their signatures can be
/// verified off the writer's thread and duplicates are not verified at all.
///
/// A wrong prediction costs only time: the writer verifies whatever it lacks.
struct VerificationPlan {
    /// Where each log will end once the messages that were planned have been stored.
    private var frontiers: BoundedCache<LogName, UInt64> = BoundedCache(capacity: 16_384)

    /// Returns the sequence number after which the message's commits are worth verifying.
    mutating func start(of message: CommitsMessage) -> UInt64 {
        // A message that only supplies individual commits is verified in full.
        guard message.advancesLog else { return 0 }
        let frontier: UInt64 = frontiers[message.log] ?? message.after
        // After a gap the store keeps only the message's last header, so verify only that.
        guard message.after <= frontier else { return message.through - 1 }
        frontiers[message.log] = max(frontier, message.through)
        return frontier
    }

    mutating func correct(_ outcome: IngestOutcome, of message: CommitsMessage) {
        if outcome.refusal != nil {
            frontiers[message.log] = nil
        } else if outcome.frontier < message.through {
            frontiers[message.log] = outcome.frontier
        } else {
            frontiers[message.log] = max(outcome.frontier, frontiers[message.log] ?? 0)
        }
    }
}
