// SPDX-License-Identifier: Apache-2.0

internal import CLibPQ
internal import Glibc
internal import MeshPQ
internal import Synchronization

/// A libpq connection in pipeline mode.
///
/// It keeps no session state (named statements, settings, advisory locks), so it works through a
/// pooler in transaction mode.
final class Connection: Sendable {
    private struct Socket {
        let pq: PQConnection
        /// Whether the results of `post` are still to be read.
        var hasUnread = false
        /// Set by the notice receiver when the server gives up waiting for a synchronous replica.
        let hasCancelledWait: UnsafeMutablePointer<Bool>

        init(_ options: [String: String]) throws(PQError) {
            pq = try PQConnection(options.map { ($0.key, $0.value) }, expandsURL: false)
            try pq.require(PQsetnonblocking(pq.handle, 1) == 0)
            try pq.require(PQenterPipelineMode(pq.handle) == 1)
            hasCancelledWait = .allocate(capacity: 1)
            hasCancelledWait.initialize(to: false)
            // Detect the warning about a cancelled wait by the server function that raised it
            // (field "R"). It has no SQLSTATE of its own, and its text may be translated.
            PQsetNoticeReceiver(
                pq.handle,
                { flag, notice in
                    guard let origin = PQresultErrorField(notice, Int32(UInt8(ascii: "R"))),
                        strcmp(origin, "SyncRepWaitForLSN") == 0
                    else { return }
                    flag?.storeBytes(of: true, as: Bool.self)
                }, hasCancelledWait)
        }

        func send(_ statements: [SQL], flushesFirst: Bool = false) throws(PostgresFailure) {
            do {
                for (index, statement) in statements.enumerated() {
                    let (text, parameters) = statement.rendered
                    try pq.enqueue(text, parameters, binaryResults: true)
                    // Without this request, the server holds all results back until the last.
                    if flushesFirst, index == 0 {
                        try pq.require(PQsendFlushRequest(pq.handle) == 1)
                    }
                }
                try pq.sync(timeout: timeoutSeconds)
            } catch { throw PostgresFailure(error) }
        }

        func receive() throws(PostgresFailure) -> [[Row]] {
            do {
                return try pq.receive(timeout: timeoutSeconds).map { Row.all(in: $0) }
            } catch { throw PostgresFailure(error) }
        }
    }

    /// How long the server may stay silent while a result is due.
    static let timeoutSeconds: Int32 = 30

    private let socket: Mutex<Socket>

    init(_ options: [String: String]) throws(PostgresFailure) {
        do { socket = Mutex(try Socket(options)) } catch { throw PostgresFailure(error) }
    }

    deinit { socket.withLock { $0.hasCancelledWait.deallocate() } }

    /// Runs statements in one round trip and returns the rows of each. Stops at the first error.
    ///
    /// - Parameter firstResultSeconds: A shorter timeout for the first statement, which must be
    ///   quick. It detects a dead server behind a pooler, which would just queue the statements.
    func run(_ statements: [SQL], firstResultSeconds: Int32? = nil) throws(PostgresFailure)
        -> [[Row]]
    {
        try socket.withLock { socket throws(PostgresFailure) in
            if socket.hasUnread { _ = try socket.receive() }
            socket.hasUnread = false
            try socket.send(statements, flushesFirst: firstResultSeconds != nil)
            if let firstResultSeconds {
                do throws(PQError) { try socket.pq.awaitResult(timeout: firstResultSeconds) } catch
                {
                    throw PostgresFailure(.disconnected, error.message)
                }
            }
            let results: [[Row]] = try socket.receive()
            guard !socket.hasCancelledWait.pointee else {
                throw PostgresFailure(
                    .unconfirmed, "the wait for a synchronous replica was cancelled")
            }
            return results
        }
    }

    /// Sends a statement without waiting for its result.
    func post(_ statement: SQL) throws(PostgresFailure) {
        try socket.withLock { socket throws(PostgresFailure) in
            try socket.send([statement])
            socket.hasUnread = true
        }
    }
}
