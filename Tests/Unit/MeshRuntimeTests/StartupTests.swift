// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshEngine
import MeshReplication
import MeshRules
import MeshRuntime
import MeshSQLite
import MeshStore
import MeshTesting
import MeshTrust
import Synchronization
import Testing

/// Starts a node once for each database call of its start-up, and fails that call. The node must
/// either refuse to start, or report the error and still know which server is revoked.
@Suite("Start-up") struct StartupTests {
    private struct Outcome {
        var error: (any Error)?
        var reported: [String] = []
        var revoked: Set<NodeID> = []
        var calls = 0
    }

    private let mesh: TestMesh
    private let own: DataDirectory.Identity
    private let stolen: Certificate

    /// Stores a neighbour, an unsent record and a revocation. The root document has two versions,
    /// so that the start applies it.
    init() async throws {
        mesh = try TestMesh()
        mesh.root = try mesh.rotated()
        (own, stolen) = (mesh.identity("own"), mesh.identity("stolen").certificate)
        let store = try mesh.store(own)
        defer { store.close() }
        let neighbour = mesh.identity("neighbour").certificate
        try store.reader.certificates.add(neighbour)
        try store.reader.peers.remember(neighbour.node, at: "10.0.0.2:7374")
        let revocation = Revocation(
            of: stolen.node, created: 1_700_000_000_000, reason: "stolen", cutoffs: [],
            serials: [stolen.ticket.serial], key: mesh.revoke, mesh: mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            store.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
        let centre = try await mesh.centre(["orders": .orders])
        defer { centre.close() }
        _ = try await store.reconcile(with: centre)
        try await store.put(Scope(namespace: "orders", audience: .site("s1")), "1", "soup")
    }

    private func start(failingCall number: Int?) throws -> Outcome {
        let (fault, scheduler) = (CallFault(failing: number), RecordingScheduler())
        let path = mesh.path(own)
        let records = try SQLiteRecords(
            path: path, trust: TrustDirectory(root: own.root, ownCertificate: own.certificate),
            hasThread: false)
        let notes = try SQLiteLocalState(path: path + "-notes")
        // A store that fails to open closes nothing, so the wrappers leave that to this function.
        defer { records.close() }
        defer { notes.close() }
        let reported = Mutex<[String]>([])
        var outcome = Outcome()
        do {
            let store = try Store(
                records: FailingRecords(base: records, fault: fault),
                localState: FailingNotes(base: notes, fault: fault), identity: own, lock: nil,
                wallMilliseconds: { 1_700_000_000_000 })
            defer { store.close() }
            var observers = StoreObservers()
            observers.operationFailed = { operation, _ in reported.withLock { $0.append(operation) }
            }
            try NodeRuntime(store: store, scheduler: scheduler, marker: MemoryMarker()).start(
                observers: observers)
        } catch { outcome.error = error }
        for case .revoked(let revocations) in scheduler.inputs.withLock({ $0 }) {
            outcome.revoked.formUnion(revocations.map(\.node))
        }
        (outcome.reported, outcome.calls) = (reported.withLock { $0 }, fault.calls)
        return outcome
    }

    @Test func `stops or reports when any store call fails, and never runs without revocations`()
        throws
    {
        _ = try start(failingCall: nil)
        let clean = try start(failingCall: nil)
        #expect(clean.error == nil && clean.reported == [] && clean.revoked == [stolen.node])
        var (stopped, continued) = (0, 0)
        for number in 1...clean.calls {
            let outcome = try start(failingCall: number)
            if let error = outcome.error {
                #expect("\(error)".contains("injected"), "call \(number)")
                stopped += error is StartupError ? 1 : 0
            } else {
                #expect(!outcome.reported.isEmpty, "the failure of call \(number) is swallowed")
                #expect(outcome.revoked == [stolen.node], "call \(number)")
                continued += 1
            }
        }
        #expect(stopped > 0 && continued > 0)
    }
}

final class RecordingScheduler: RuntimeScheduler {
    let inputs = Mutex<[Input]>([])
    let now = Instant(nanoseconds: 0)

    func post(_ input: Input) -> Bool {
        inputs.withLock { $0.append(input) }
        return true
    }

    func post(_ input: Input, after delay: Duration, repeating interval: Duration?)
        -> RuntimeScheduler.Cancellation
    {
        Issue.record("start-up sets no timer")
        return {}
    }

    func runStoreWork(mayBlock: Bool, _ work: @escaping @Sendable () -> Void) { work() }
}
