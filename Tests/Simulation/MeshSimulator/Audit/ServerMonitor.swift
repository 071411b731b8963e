// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshSQLite
internal import MeshStore
internal import MeshTrust

/// Inspects the servers' internal state to record coverage marks and check limits and liveness.
final class ServerMonitor {
    /// What was last seen of one machine.
    private struct Observed {
        var generation: WriterGeneration?
        var gateway: NodeID?
        var unreachable: Set<NodeID> = []
        var counters = RuleCounts()
        var liveness = LivenessChecker()
    }

    private let counterMarks: [(counter: KeyPath<RuleCounts, Int>, mark: CoverageMark)] = [
        (\.recordsRevoked, .recordsRevoked), (\.recordsRestored, .recordsRestored),
        (\.forks, .forked), (\.rewritten, .rewritten), (\.corrupt, .rotFound),
        (\.commitsDeferred, .logWaited), (\.commitsRebuilt, .signedAgain),
        (\.rightsTransfers, .rightsGiven), (\.lineageSummaries, .sealed),
        (\.logsRemoved, .logForgotten),
        (\.retriesReconciled, .retryReconciled), (\.supersededTrimmed, .trimmed),
    ]
    private let log: RunLog
    private let fleet: Fleet
    private var observed: [Int: Observed] = [:]

    init(log: RunLog, fleet: Fleet) { (self.log, self.fleet) = (log, fleet) }

    private subscript(node: SimulatedNode) -> Observed {
        get { observed[node.index] ?? Observed() }
        set { observed[node.index] = newValue }
    }

    func recordStart(of node: SimulatedNode, generation: WriterGeneration) {
        if let last = self[node].generation { log.mark(last == generation ? .lifeKept : .lifeNew) }
        self[node].generation = generation
        self[node].counters = RuleCounts()
        log.debug("\(node.name) is up, life \(generation)")
    }

    func checkAfterTick(_ node: SimulatedNode, at now: Instant) {
        var seen: Observed = self[node]
        defer { self[node] = seen }
        if let limit = node.engine?.brokenLimit {
            log.fail("\(node.name) breaks a limit: \(limit)")
        }
        if let members = node.engine?.membership.members {
            for member in members {
                if member.state == .away {
                    seen.unreachable.insert(member.node)
                } else if member.state == .alive, seen.unreachable.remove(member.node) != nil {
                    log.mark(.memberBack)
                }
            }
            let gateway: NodeID? = node.engine?.membership.gateway
            if let last = seen.gateway, last != gateway { log.mark(.gatewayMoved) }
            seen.gateway = gateway
        }
        if let violation = seen.liveness.tick(node, among: fleet.nodes, at: now) {
            log.fail(violation)
        }
    }

    /// Records a coverage mark for each store counter that has risen since the last call.
    func recordCounters(of store: Store, at node: SimulatedNode) {
        let (new, old) = (store.reader.statistics.counts, self[node].counters)
        self[node].counters = new
        for (counter, mark) in counterMarks where new[keyPath: counter] > old[keyPath: counter] {
            log.mark(mark)
        }
    }

    func record(_ event: StorageEvent, at node: SimulatedNode) {
        switch event {
        case .rebuildStarted(let corruption):
            log.debug("\(node.name) rebuilds: \(corruption.cause)")
        case .rebuildFinished(_, let repairs):
            log.mark(.rebuilt)
            if repairs.corrupt > 0 { log.mark(.rotFound) }
            if repairs.commitsRebuilt > 0 { log.mark(.signedAgain) }
        case .localStateCorrupt(let cause, let keptRows):
            log.debug("\(node.name) finds corrupt notes: \(cause)")
            guard case .failure(let failure) = keptRows else { return }
            if !node.mayFailOperation(with: failure) { log.fail("\(node.name): \(failure)") }
            node.usesCorruptNotes = true
        }
    }

    func record(_ loss: SimulatedDisk.Loss, at node: SimulatedNode, wasLying: Bool) {
        if loss.lost > 0 { log.mark(wasLying ? .diskLied : .writesLost) }
        if loss.torn > 0 { log.mark(.writesTorn) }
        log.debug("\(node.name) lost its power: \(loss)")
    }

    func record(localCommits inputs: [Input]) {
        for case .committed(let messages) in inputs {
            for bytes in messages.flatMap(\.commits).flatMap(\.records) {
                let replaced: [Dot] = (try? Record(decoding: bytes))?.context.dots ?? []
                if Set(replaced.map(\.author.node)).count > 200 { log.mark(.manyWriters) }
            }
        }
    }

    func record(storeResult input: Input, at node: SimulatedNode) {
        switch input {
        case .ingested(_, let ticket, let outcome):
            log.debug(Self.describe(ticket.message, outcome, at: node))
        case .syncComputed(_, _, .outcome(let outcome)) where !outcome.streams.isEmpty:
            log.mark(.compared)
        default: break
        }
    }

    private static func describe(
        _ message: CommitsMessage, _ outcome: IngestOutcome, at node: SimulatedNode
    ) -> String {
        let content: String =
            message.advancesLog
            ? "after \(message.after) through \(message.through)"
            : message.commits.map { commit in
                let header = commit.header
                let hash = header.id(in: node.identity.root.meshID)
                return "commit \(header.first)…\(header.last) \(hash) with "
                    + "\(commit.records.count) records"
            }.joined(separator: ", ")
        return "\(node.name) was sent \(message.author) of \(message.scope) \(content): "
            + "stored \(outcome.stored), advanced \(outcome.hasAdvanced), "
            + "refused \(outcome.refusal?.rawValue ?? "-")"
            + (outcome.isFork ? ", shows a fork" : "")
            + (outcome.waitsFor.map { ", waits for \($0)" } ?? "")
    }
}
