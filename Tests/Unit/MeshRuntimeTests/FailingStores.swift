// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshRules
import MeshStore
import MeshTrust
import Synchronization

/// Counts the calls of a real database, and fails one of them.
final class CallFault: Sendable {
    static let error = StoreError.unavailable("injected")

    private let failing: Int?
    private let count = Atomic(0)

    init(failing: Int?) { self.failing = failing }

    var calls: Int { count.load(ordering: .relaxed) }

    func isDue() -> Bool { count.add(1, ordering: .relaxed).newValue == failing }

    func unlessDue<T>(_ call: () throws -> T) throws -> T {
        if isDue() { throw Self.error }
        return try call()
    }
}

/// Forwards to a real record store, except for the one call that `fault` fails.
struct FailingRecords: RecordStore {
    let base: any RecordStore
    let fault: CallFault

    var notifier: CommitNotifier { base.notifier }
    var readers: ReaderPool { base.readers }

    func acquireLease(_ start: @escaping @Sendable (StoredStart?) -> StartDecision) throws
        -> WriterLease
    {
        try fault.unlessDue { try base.acquireLease(start) }
    }

    func perform(
        _ transaction: RecordTransaction, under lease: WriterLease,
        done: @escaping @Sendable (Result<CommittedTransaction, StoreError>) -> Void
    ) {
        if fault.isDue() { return done(.failure(CallFault.error)) }
        base.perform(transaction, under: lease, done: done)
    }

    func read<T>(_ body: (any RecordSnapshot) throws -> T) throws -> T {
        try fault.unlessDue { try base.read(body) }
    }

    func readDigests<T>(_ body: (any RecordIndex) throws -> T) throws -> T {
        try fault.unlessDue { try base.readDigests(body) }
    }

    func save(_ certificate: Certificate) throws {
        try fault.unlessDue { try base.save(certificate) }
    }

    func runDeferredWork(isContended: Bool) throws {
        try base.runDeferredWork(isContended: isContended)
    }

    func close() {}
}

struct FailingNotes: LocalStateStore {
    typealias Note = (name: [UInt8], value: [UInt8])

    let base: any LocalStateStore
    let fault: CallFault

    func put(_ kind: LocalStateKind, _ name: [UInt8], value: [UInt8]?) throws {
        try fault.unlessDue { try base.put(kind, name, value: value) }
    }

    func put(_ kind: LocalStateKind, _ notes: [Note]) throws {
        try fault.unlessDue { try base.put(kind, notes) }
    }

    func update(_ kind: LocalStateKind, removing names: [[UInt8]], putting notes: [Note]) throws {
        try fault.unlessDue { try base.update(kind, removing: names, putting: notes) }
    }

    func all(_ kind: LocalStateKind, named names: [[UInt8]]) throws -> [Note] {
        try fault.unlessDue { try base.all(kind, named: names) }
    }

    func page(_ kind: LocalStateKind, from first: [UInt8], limit: Int) throws -> [Note] {
        try fault.unlessDue { try base.page(kind, from: first, limit: limit) }
    }

    func putIfAbsent(_ kind: LocalStateKind, _ name: [UInt8], value: [UInt8]) throws {
        try fault.unlessDue { try base.putIfAbsent(kind, name, value: value) }
    }

    func all(_ kind: LocalStateKind) throws -> [Note] { try fault.unlessDue { try base.all(kind) } }

    func all(_ kind: LocalStateKind, of prefix: [UInt8]) throws -> [Note] {
        try fault.unlessDue { try base.all(kind, of: prefix) }
    }

    func close() {}
}
