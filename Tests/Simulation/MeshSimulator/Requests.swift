// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import Synchronization

/// Requests of apps on their way to a store, and the answers on their way back.
extension Simulation {
    private typealias Answer = Result<[Receipt], StoreError>

    private struct Call {
        let request: WriteRequest
        let answered: (Answer) -> Void
        /// The process has ended before it answered.
        let died: () -> Void
    }

    /// An app writes; what is acknowledged must last.
    func write(_ node: SimulatedNode, _ namespace: String) {
        if namespace == Sales.namespace { sell(node) } else { write(node, atOnce: [namespace]) }
    }

    /// Apps write at the same moment, each to a namespace. None has read what another writes.
    func write(_ node: SimulatedNode, atOnce namespaces: [String]) {
        guard let store = node.store else { return }
        do {
            let calls = try namespaces.compactMap { namespace in
                try apps.request(node, store, namespace: namespace, random: &random).map {
                    call(node, $0)
                }
            }
            submit(calls, to: node)
        } catch { failed(node, error) }
    }

    /// Submits a request that the oracle already knows.
    func write(_ node: SimulatedNode, _ prepared: Apps.Prepared) {
        submit([call(node, prepared)], to: node)
    }

    private func call(_ node: SimulatedNode, _ prepared: Apps.Prepared) -> Call {
        say("\(apps.narrated) as \(prepared.ids)")
        return Call(request: prepared.request) { result in
            switch result {
            case .success(let receipts):
                self.apps.acknowledge(prepared)
                self.wantMore(node, prepared, receipts: receipts)
                if prepared.request.idempotency != nil {
                    node.answered.append((prepared, receipts))
                }
                self.markAcknowledged(prepared, by: node)
            case .failure(let error):
                if error == .diskFull { self.mark(.diskFull) }
                if Self.isRefusal(error) { self.apps.refuse(prepared) }
            }
        } died: {
            self.retry(prepared, of: node, answered: nil)
        }
    }

    private func markAcknowledged(_ prepared: Apps.Prepared, by node: SimulatedNode) {
        if network.cut.contains(node.site) { mark(.wroteWhileCut) }
        if prepared.parts.count > 1 { mark(.batch) }
        if prepared.hasCondition { mark(.conditionHeld) }
        if node.isCopy, nodes.count(where: { $0.id == node.id && $0.isUp }) > 1 { mark(.copyWrote) }
    }

    /// An app reads a key, and writes it on a condition that is false by what it has read.
    func writeOnFalseCondition(_ node: SimulatedNode) {
        guard let store = node.store, !node.isRotten else { return }
        do {
            let key = try RecordKey("k/\(random.next() % 6)")
            let state = try store.get(key, in: Apps.notes)
            let holdsValue = state?.versions.contains { $0.record.kind == .put } ?? false
            var write = Write(.put, key, body: Array("never".utf8))
            var before: [Write] = []
            switch (random.next() % 4, state) {
            case (0, let state?): write.condition = .differs([state.etag])
            case (1, let state?): (before, write.condition) = ([write], .matches([state.etag]))
            case (2, _): write.condition = .matches(["another"])
            default: write.condition = holdsValue ? .holdsNone : .holdsValue
            }
            self.write(node, WriteRequest(scope: Apps.notes, writes: before + [write])) { result in
                switch result {
                case .success: self.fail("\(node.name) wrote '\(key)' on \(write.condition)")
                case .failure(.preconditionFailed): self.mark(.conditionFailed)
                case .failure: break
                }
            }
        } catch { failed(node, error) }
    }

    /// Whether an app was told that nothing was written, and not only that nobody knows.
    static func isRefusal(_ error: StoreError) -> Bool {
        switch error {
        case .preconditionFailed, .exists, .notGranted, .unknownNamespace, .revoked, .limit,
            .idempotencyMismatch, .wrongMerge, .notFields, .unnamed, .amount, .counterFull, .floor,
            .diskFull, .busy, .leaving:
            true
        default: false
        }
    }

    func write(
        _ node: SimulatedNode, _ request: WriteRequest,
        then: @escaping (Result<[Receipt], StoreError>) -> Void = { _ in },
        died: @escaping () -> Void = {}
    ) {
        submit([Call(request: request, answered: then, died: died)], to: node)
    }

    /// All but the first come while the store is busy, so they share one transaction.
    private func submit(_ calls: [Call], to node: SimulatedNode) {
        let requests = calls.map(\.request)
        guard let store = node.store, let first = requests.first else { return }
        let (life, before) = (node.life, store.writtenCount)
        let answers = Mutex<[Int: Answer]>([:])
        store.write(first) { answer in
            answers.withLock { $0[0] = answer }
            for (index, request) in requests.enumerated().dropFirst() {
                store.write(request) { answer in answers.withLock { $0[index] = answer } }
            }
        }
        store.settle()
        if endsWithDisk(node) { return }
        if calls.count > 2, store.writtenCount == before + 2 { mark(.groupCommit) }
        count(node, store)
        follow(node)
        let commits = node.outbox.take()
        markManyWriters(in: commits)
        schedule(after: .microseconds(Int(100 + random.next() % 3000))) {
            for (index, call) in calls.enumerated() {
                if node.life != life {
                    self.mark(.diedUnacknowledged)
                    call.died()
                } else if let answer = answers.withLock({ $0[index] }) {
                    call.answered(answer)
                }
            }
            for input in commits where node.life == life { self.post(node, input) }
        }
    }
}
