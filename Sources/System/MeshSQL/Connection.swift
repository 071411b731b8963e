// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Synchronization

/// The state of an SQLite connection, which a pool lends to one thread after another.
///
/// SQLite does not lock it. Statements run only through a `Database`, which is not `Sendable`.
final class Connection: Sendable {
    let options: Database.Options
    let statements = Mutex(StatementCache())
    let context = Mutex<(any Sendable)?>(nil)
    let mustReleaseMemory = Atomic<Bool>(false)
    private let address: Atomic<UInt>

    init(owning handle: OpaquePointer?, options: Database.Options) {
        self.options = options
        address = Atomic(UInt(bitPattern: handle))
    }

    deinit { close() }

    var handle: OpaquePointer? { OpaquePointer(bitPattern: address.load(ordering: .relaxed)) }

    func close() {
        statements.withLock { $0 = StatementCache() }
        sqlite3_close_v2(OpaquePointer(bitPattern: address.exchange(0, ordering: .relaxed)))
    }
}
