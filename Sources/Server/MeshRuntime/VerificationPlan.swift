// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Predicts which commits of a message the rules will ask for, so that they can be verified off the
/// writer's thread and duplicates are not verified at all.
///
/// A wrong prediction costs only time: the writer verifies whatever it lacks.
struct VerificationPlan {
    private static let logsMax: Int = 16_384

    /// Where each log will end once the messages that were planned have been stored.
    private var frontiers: [LogName: UInt64] = [:]

    /// Returns the sequence number after which the message's commits are worth verifying.
    mutating func start(of message: CommitsMessage) -> UInt64 {
        guard message.isRun else { return 0 }
        let frontier: UInt64 = frontiers[message.log] ?? message.after
        // Beyond a gap the rules keep only the last header.
        guard message.after <= frontier else { return message.through - 1 }
        set(max(frontier, message.through), for: message.log)
        return frontier
    }

    /// Corrects the prediction by the store's result.
    mutating func note(_ outcome: IngestOutcome, of message: CommitsMessage) {
        if outcome.refusal != nil {
            frontiers[message.log] = nil
        } else if outcome.frontier < message.through {
            set(outcome.frontier, for: message.log)
        } else {
            set(max(outcome.frontier, frontiers[message.log] ?? 0), for: message.log)
        }
    }

    private mutating func set(_ frontier: UInt64, for log: LogName) {
        if frontiers.count >= Self.logsMax, frontiers[log] == nil { frontiers = [:] }
        frontiers[log] = frontier
    }
}
