// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Checks that a server reports a write as replicated only after the replicas have acknowledged it.
///
/// Once a server says that it holds a log, the oracle expects its disk to have those writes. They
/// must then survive the loss of their author's disk.
final class AckChecker {
    /// Acknowledged writes, with the last sequence number and commit hash of their log.
    private struct Batch {
        let through: UInt64
        let commit: Digest
        let ids: [Oracle.WriteID]
    }

    private struct Claim: Hashable {
        let log: LogName
        let run: StoredRange
    }

    private let log: RunLog
    private let fleet: Fleet
    private let history: History
    private var batches: [LogName: [Batch]] = [:]
    private var claimants: [Claim: Set<NodeID>] = [:]

    init(log: RunLog, fleet: Fleet, history: History) {
        (self.log, self.fleet, self.history) = (log, fleet, history)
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
        claimants[Claim(log: ack.log, run: ack.range), default: []].insert(ack.holder)
        let ids: [Oracle.WriteID] = writes(coveredBy: ack)
        log.debug(
            "\(node.name) says that it holds \(ack.log.author) "
                + "through \(ack.range.through): \(ids)")
        // A corrupt disk may already have lost what its server claims.
        guard !ids.isEmpty, !node.isCorrupt else { return }
        log.mark(.held)
        history.oracle.recordReplicas(Set(ids), on: node.index)
    }

    /// Fails the run if a server reports replicas that have made no claim, or too few for `level`.
    func check(
        _ reached: AckTracker.Status, of name: LogName, through: UInt64, level: AckLevel,
        at node: SimulatedNode
    ) {
        guard reached.isMet else { return log.mark(.acknowledgedLess) }
        let reported = Set<NodeID>(reached.holders)
        let unconfirmed = reported.subtracting(holders(of: name, through: through) + [node.id])
        guard unconfirmed.isEmpty else {
            return log.fail("\(node.name): \(unconfirmed) have not said that they hold it")
        }
        func replicas(at site: String) -> Int {
            reported.count { id in fleet.nodes.contains { $0.id == id && $0.site == site } }
        }
        switch level {
        case .site(let count) where replicas(at: node.site) < count:
            log.fail(
                "\(node.name): \(reached.holders.count) servers are fewer than \(count) of the site"
            )
        case .central where replicas(at: "centre") == 0:
            log.fail("\(node.name): no server of the centre holds it")
        case .delivered
        where !fleet.nodes.contains(where: {
            reported.contains($0.id) && name.scope.audience == .site($0.site)
        }):
            log.fail("\(node.name): no server of the addressed site holds it")
        case .local, .site, .central, .delivered: log.mark(.acknowledged)
        }
    }

    /// A claim about another branch of a forked log covers nothing.
    private func writes(coveredBy ack: ReplicaAck) -> [Oracle.WriteID] {
        let (run, branch) = (ack.range, currentBranch(of: ack.log))
        guard branch.first(where: { $0.through == run.through })?.commit == run.commit else {
            return []
        }
        return branch.filter { run.contains($0.through) }.flatMap(\.ids)
    }

    /// The servers that have claimed a sequence number, except on another branch of the log.
    private func holders(of name: LogName, through: UInt64) -> [NodeID] {
        let branch: [Batch] = currentBranch(of: name)
        return claimants.filter { claim, _ in
            guard claim.log == name, claim.run.contains(through) else { return false }
            let batch: Batch? = branch.first { $0.through == claim.run.through }
            return batch.map { $0.commit == claim.run.commit } ?? true
        }.flatMap(\.value)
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
