// SPDX-License-Identifier: Apache-2.0

/// One writing connection and a limited number of reading ones, used on the caller's thread.
///
/// A call waits for a free connection, so nesting two reads or two writes can deadlock.
public final class DatabasePool: Sendable {
    /// A reader is locked out only while another connection recovers or removes the log.
    private static let readerTimeoutMilliseconds: Int32 = 10_000

    /// Whether the writing connection is read-only too.
    public let isReadOnly: Bool
    private let writer: ConnectionSet
    private let readers: ConnectionSet

    /// Opens the writer, and switches the file to a write-ahead log if there are readers.
    ///
    /// Without readers, all calls take turns on one connection, as `Database.inMemory` requires.
    public init(path: String, readerCount: Int = 0, options: Database.Options = .init()) throws {
        var reading: Database.Options = options
        reading.isReadOnly = true
        reading.busyTimeoutMilliseconds = Self.readerTimeoutMilliseconds
        isReadOnly = options.isReadOnly
        writer = ConnectionSet(path: path, options: options, limit: 1)
        readers =
            readerCount > 0
            ? ConnectionSet(path: path, options: reading, limit: readerCount) : writer
        try writer.lend { if readerCount > 0, !options.isReadOnly { try $0.enableWriteAheadLog() } }
    }

    /// Unlike `close`, this closes the writer last, so SQLite checkpoints and removes the log.
    deinit { for connection in readers.drain() + writer.drain() { connection.close() } }

    /// Opens every reader now. Later, that could block on a frozen file system or fail for lack of
    /// descriptors.
    public func openReaders() throws { try readers.openAll() }

    /// Lends a reading connection outside any transaction.
    public func withReader<T>(_ body: (Database) throws -> T) throws -> T { try readers.lend(body) }

    /// Lends the writing connection outside any transaction.
    public func withWriter<T>(_ body: (Database) throws -> T) throws -> T { try writer.lend(body) }

    /// Runs `body` in a read transaction, which sees one snapshot of the database.
    @inlinable public func read<T>(_ body: (Database) throws -> T) throws -> T {
        try withReader { db in try db.transaction("BEGIN DEFERRED") { try body(db) } }
    }

    /// Runs `body` in a write transaction, which is rolled back if it throws.
    @inlinable public func write<T>(_ body: (Database) throws -> T) throws -> T {
        try withWriter { db in try db.transaction("BEGIN IMMEDIATE") { try body(db) } }
    }

    /// Makes the running statements fail with `SQLITE_INTERRUPT`. Any thread may call it.
    public func interrupt() { for set in [writer, readers] { set.interrupt() } }

    /// Drops cached pages without waiting: a connection in use drops them when it returns.
    public func releaseMemory() { for set in [writer, readers] { set.releaseMemory() } }

    /// Waits for the current calls. Later ones throw `SQLError.closed`.
    ///
    /// The writer closes first. While a reader is open, that leaves the files as they are.
    public func close() {
        let reading: [Connection] = readers.drain()
        for connection in writer.drain() + reading { connection.close() }
    }
}
