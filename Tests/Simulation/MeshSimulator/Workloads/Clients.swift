// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Sends the requests of `ClientModel`, retries them, and records the responses in the history.
final class Clients {
    /// For each write of a request, its cells with what a server showed in them.
    private typealias Shown = [[(id: Oracle.WriteID, saw: [Oracle.WriteID])]]

    private let scheduler: Scheduler
    private let log: RunLog
    private let fleet: Fleet
    private let network: SimulatedNetwork
    private let servers: Servers
    private let history: History
    private let model: ClientModel
    private let acks: AckChecker
    private let levels: AckClients
    private let delayer: RequestDelayer
    /// The dots under which a second server has applied a retried write.
    private var duplicates: [Scope: Set<Dot>] = [:]

    init(
        scheduler: Scheduler, log: RunLog, fleet: Fleet, network: SimulatedNetwork,
        servers: Servers, history: History, model: ClientModel, acks: AckChecker,
        levels: AckClients, delayer: RequestDelayer
    ) {
        (self.scheduler, self.log, self.fleet, self.network) = (scheduler, log, fleet, network)
        (self.servers, self.history, self.model) = (servers, history, model)
        (self.acks, self.delayer) = (acks, delayer)
        self.levels = levels
    }

    // MARK: First attempts

    /// One client for each namespace writes at the same moment. None sees what the others write.
    func write(to namespaces: [String], at node: SimulatedNode) {
        guard let store = node.store else { return }
        do {
            let calls: [Servers.Call] = try namespaces.compactMap { namespace in
                try model.request(node, store, namespace: namespace, random: &scheduler.random)
                    .map { call(for: $0, at: node) }
            }
            servers.submit(calls, to: node)
        } catch { servers.storeFailed(at: node, with: error) }
    }

    func send(_ request: ScriptedRequest, to node: SimulatedNode) {
        guard let store = node.store else { return }
        do {
            let builder = ScriptedRequestBuilder(model: model, node: node, store: store)
            guard let prepared = try builder.prepare(request) else { return }
            if case .resave = request { log.mark(.resaved) }
            servers.submit([call(for: prepared, at: node)], to: node)
        } catch { servers.storeFailed(at: node, with: error) }
    }

    /// Reads a key, and then writes it on a condition that must fail.
    func writeOnFalseCondition(at node: SimulatedNode) {
        guard let store = node.store, !node.isCorrupt else { return }
        do {
            let key = try RecordKey("k/\(scheduler.draw(below: 6))")
            let state: KeyState? = try store.reader.get(key, in: ClientModel.notes)
            let holdsValue: Bool = state?.versions.contains { $0.record.kind == .put } ?? false
            var write = Write(.put, key, body: Array("never".utf8))
            var before: [Write] = []
            switch (scheduler.draw(below: 4), state) {
            case (0, let state?): write.condition = .differs([state.etag])
            case (1, let state?): (before, write.condition) = ([write], .matches([state.etag]))
            case (2, _): write.condition = .matches(["another"])
            default: write.condition = holdsValue ? .hasNoValue : .hasValue
            }
            let request = WriteRequest(scope: ClientModel.notes, writes: before + [write])
            servers.write(request, at: node) { [log] response in
                switch response {
                case .success: log.fail("\(node.name) wrote '\(key)' on \(write.condition)")
                case .failure(.refused(.preconditionFailed)): log.mark(.conditionFailed)
                case .failure: break
                }
            }
        } catch { servers.storeFailed(at: node, with: error) }
    }

    private func call(for prepared: ClientModel.Prepared, at node: SimulatedNode) -> Servers.Call {
        log.debug("\(model.summary) as \(prepared.ids)")
        let call = Servers.Call(request: prepared.request) { [self] response in
            switch response {
            case .success(let receipts): acknowledged(prepared, with: receipts, by: node)
            case .failure(let error):
                if error == .diskFull { log.mark(.diskFull) }
                for id in prepared.ids where error.isDefiniteRefusal { history.oracle.refuse(id) }
            }
        } died: { [self] in
            if let other = fleet.neighbour(of: node) { resend(prepared, to: other) }
        }
        return levels.audited(call, writing: prepared.ids, at: node)
    }

    private func acknowledged(
        _ prepared: ClientModel.Prepared, with receipts: [Receipt], by node: SimulatedNode
    ) {
        for id in prepared.ids { history.oracle.acknowledge(id) }
        recordCommit(of: prepared, receipts: receipts, at: node)
        if prepared.request.idempotency != nil {
            history.record(History.Retriable(prepared: prepared, receipts: receipts), at: node)
        }
        if network.conditions.partitionedSites.contains(node.site) { log.mark(.wroteWhileCut) }
        if prepared.parts.count > 1 { log.mark(.batch) }
        if prepared.hasCondition { log.mark(.conditionHeld) }
        if node.isClone, fleet.nodes.count(where: { $0.id == node.id && $0.isUp }) > 1 {
            log.mark(.copyWrote)
        }
    }

    /// Tells `AckChecker` which writes an acknowledgement of the first scope's commit covers.
    private func recordCommit(
        of prepared: ClientModel.Prepared, receipts: [Receipt], at node: SimulatedNode
    ) {
        let own: ArraySlice<Receipt> = receipts.prefix(prepared.request.first.writes.count)
        guard let dot = own.compactMap(\.dot).max(), dot.author.node == node.id else { return }
        let name = LogName(scope: prepared.request.scope, author: dot.author)
        let end = node.readStore(reportingTo: log) { try $0.reader.logs.end(of: name) }
        guard let end, end.through >= dot.sequence else { return }
        let ids: [Oracle.WriteID] = zip(prepared.parts, own).filter { $0.1.dot != nil }
            .flatMap { $0.0.map(\.id) }
        acks.record(ids, in: name, through: end.through, commit: end.commit)
    }

    // MARK: Retries

    /// Sends an acknowledged request again, to a neighbour or to the same server. The same server
    /// must return the same receipts.
    func retry(at node: SimulatedNode) {
        let candidates: [History.Retriable] = history.retriableRequests(at: node)
        guard !candidates.isEmpty else { return }
        let first: History.Retriable = scheduler.pick(candidates)
        if scheduler.draw(below: 2) == 0 {
            guard let other = fleet.neighbour(of: node) else { return }
            return resend(first.prepared, to: other, firstReceipts: first.receipts)
        }
        levels.write(first.prepared.request, at: node) { [log] response in
            log.mark(.retried)
            if case .success(let receipts) = response, receipts != first.receipts {
                log.fail("\(node.name) applied a retried request twice")
            }
        }
    }

    /// Sends a server's latest request with an idempotency key to a neighbour.
    func failOver(from node: SimulatedNode) {
        guard let last = history.retriableRequests(at: node).last,
            let other = fleet.neighbour(of: node)
        else { return log.fail("\(node.name) has no request to retry, or no neighbour") }
        resend(last.prepared, to: other, firstReceipts: last.receipts)
    }

    /// Delays a request on its way to `node`. Its client times out and sends it to a neighbour, and
    /// the first attempt arrives later.
    func writeDelayed(to namespace: String, at node: SimulatedNode) {
        guard let other = fleet.neighbour(of: node), let store = other.store else { return }
        do {
            guard
                let request = try model.request(
                    other, store, namespace: namespace, random: &scheduler.random)
            else { return }
            let prepared: ClientModel.Prepared = model.withIdempotencyKey(request)
            servers.submit([call(for: prepared, at: other)], to: other)
            delayer.send(to: node) { self.resend(prepared, to: node) }
        } catch { servers.storeFailed(at: other, with: error) }
    }

    /// Sends a request to a second server, which may or may not know that the first has applied it.
    private func resend(
        _ prepared: ClientModel.Prepared, to node: SimulatedNode, firstReceipts: [Receipt] = []
    ) {
        guard prepared.allowsFailover, prepared.request.idempotency != nil, let store = node.store
        else { return }
        let scope: Scope = prepared.request.scope
        let shown: Shown
        do {
            shown = try zip(prepared.parts, prepared.request.first.writes).map { parts, write in
                let cells = model.visibleWrites(
                    try store.reader.get(write.key, in: scope), of: write.key, in: scope)
                return parts.map { (id: $0.id, saw: cells[$0.cell] ?? []) }
            }
        } catch { return servers.storeFailed(at: node, with: error) }
        let site: Set<Oracle.DiskID> = fleet.disks(at: node.site)
        let authorBefore: Author = store.reader.author
        levels.write(prepared.request, at: node) { [self] response in
            if case .failure(.refused(.idempotencyMismatch)) = response {
                return log.fail("\(node.name) mistakes a retry for a different request")
            }
            guard case .success(let receipts) = response else { return }
            log.mark(.retriedElsewhere)
            let dots: [String] = receipts.map { $0.dot?.description ?? "-" }
            log.debug("\(node.name) is asked for \(prepared.ids) again: \(dots)")
            let firstDots = Set<Dot>(firstReceipts.compactMap(\.dot))
            for (parts, receipt) in zip(shown, receipts) {
                guard let dot = receipt.dot else { continue }
                // A counter's receipt has a local dot even for an increment that it already had.
                let isOld = scope.namespace == "stock" && parts.contains { $0.saw.contains($0.id) }
                // A clone shares its original's node ID, so compare the writer generation too.
                let isDuplicate: Bool =
                    [authorBefore, node.store?.reader.author].contains(dot.author)
                    && !firstDots.contains(dot) && !isOld
                    && duplicates[scope, default: []].insert(dot).inserted
                for (id, saw) in parts {
                    // A server that has moved knows only the idempotency keys of its present site,
                    // and corruption can take a key while its record survives.
                    if isDuplicate, saw.contains(id), !node.isCorrupt, case .site = scope.audience {
                        log.fail("\(node.name) reapplied a visible write: \(id)")
                    }
                    if isDuplicate {
                        log.mark(.takenTwice)
                        history.oracle.recordRetry(
                            id, in: prepared.ids, saw: saw, on: node.index, site: site)
                    }
                    history.oracle.acknowledge(id, on: node.index)
                }
            }
        } died: { [history] in
            for (id, saw) in shown.joined() {
                history.oracle.recordRetry(
                    id, in: prepared.ids, saw: saw, on: node.index, site: site)
            }
        }
    }
}
