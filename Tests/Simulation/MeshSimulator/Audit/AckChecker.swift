// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Holds a server to each `ReplicaAck` that it sends, even if no client ever learns of it.
///
/// Once a server says that it holds a log, the oracle expects its disk to have those writes. They
/// must then survive the loss of their author's disk. `ConfirmationAudit` checks the responses.
final class AckChecker {
    /// Acknowledged writes, with the last sequence number and commit hash of their log.
    private struct Batch {
        let through: UInt64
        let commit: Digest
        let ids: [Oracle.WriteID]
    }

    private let log: RunLog
    private let history: History
    private var batches: [LogName: [Batch]] = [:]

    init(log: RunLog, history: History) {
        self.log = log
        self.history = history
    }

    func record(_ ids: [Oracle.WriteID], in name: LogName, through: UInt64, commit: Digest) {
        batches[name, default: []].append(Batch(through: through, commit: commit, ids: ids))
    }

    /// Records a replica acknowledgement that a server sends, unless it only relays it.
    func record(encodedAck bytes: [UInt8], from node: SimulatedNode) {
        let ack: ReplicaAck
        do { ack = try ReplicaAck(decoding: bytes) } catch {
            return log.fail("\(node.name) sends a malformed acknowledgement: \(error)")
        }
        guard ack.holder == node.id else { return }
        let ids: [Oracle.WriteID] = writes(coveredBy: ack)
        log.debug(
            "\(node.name) says that it holds \(ack.log.author) "
                + "through \(ack.range.through): \(ids)")
        // A corrupt disk may already have lost what its server claims.
        guard !ids.isEmpty, !node.isCorrupt else { return }
        log.mark(.held)
        history.oracle.recordReplicas(Set(ids), on: node.index)
    }

    /// A claim about another branch of a forked log covers nothing.
    private func writes(coveredBy ack: ReplicaAck) -> [Oracle.WriteID] {
        let (run, branch) = (ack.range, currentBranch(of: ack.log))
        guard branch.first(where: { $0.through == run.through })?.commit == run.commit else {
            return []
        }
        return branch.filter { run.contains($0.through) }.flatMap(\.ids)
    }

    /// The batches of a log, newest first, without those whose sequence numbers were reused after
    /// a restore from a snapshot.
    private func currentBranch(of name: LogName) -> [Batch] {
        var branch: [Batch] = []
        for batch in (batches[name] ?? []).reversed()
        where batch.through < branch.last?.through ?? .max {
            branch.append(batch)
        }
        return branch
    }
}
