// SPDX-License-Identifier: Apache-2.0

internal import CLibPQ
internal import Glibc

/// Owns a libpq connection, and converts its parameters, results and errors.
///
/// In pipeline mode, `enqueue` statements, then `sync` and `receive` their results in one round
/// trip. A timeout is how many seconds the server may stay silent; nil waits indefinitely.
package final class PQConnection {
    /// A nil cell is NULL.
    package typealias Rows = (columnNames: [String], cells: [[[UInt8]?]])

    package let handle: OpaquePointer

    /// Connects with libpq's keywords. With `expandsURL`, the value of `dbname` may be a URL.
    package init(_ options: [(key: String, value: String?)], expandsURL: Bool) throws(PQError) {
        let keys = options.map { UnsafePointer(strdup($0.key)) } + [nil]
        let values = options.map { $0.value.flatMap { UnsafePointer(strdup($0)) } } + [nil]
        defer { for text in keys + values { free(UnsafeMutablePointer(mutating: text)) } }
        guard let handle = PQconnectdbParams(keys, values, expandsURL ? 1 : 0) else {
            throw PQError(message: "libpq is out of memory")
        }
        self.handle = handle
        try require(PQstatus(handle) == CONNECTION_OK)
        // libpq would print notices outside the log's format.
        PQsetNoticeProcessor(handle, { _, _ in }, nil)
    }

    deinit { PQfinish(handle) }

    package var lastError: PQError { PQError(message: String(cString: PQerrorMessage(handle))) }

    package func require(_ hasSucceeded: Bool) throws(PQError) {
        guard hasSucceeded else { throw lastError }
    }

    package func enqueue(
        _ sql: String, _ parameters: [PQParameter], preparedAs name: String? = nil,
        binaryResults: Bool
    ) throws(PQError) {
        // The first byte gives empty values an address: a null pointer would mean NULL.
        var joined: [UInt8] = [0]
        let offsets: [Int?] = parameters.map { parameter in
            guard let bytes = parameter.bytes else { return nil }
            defer { joined += bytes }
            return joined.count
        }
        let count = Int32(parameters.count)
        let types: [UInt32] = parameters.map(\.type)
        let lengths: [Int32] = parameters.map { Int32(clamping: $0.bytes?.count ?? 0) }
        let binary: [Int32] = parameters.map { _ in 1 }
        let format: Int32 = binaryResults ? 1 : 0
        let status: Int32 = joined.withUnsafeBytes { buffer in
            let base = buffer.baseAddress?.assumingMemoryBound(to: CChar.self)
            let values = offsets.map { offset in offset.flatMap { base?.advanced(by: $0) } }
            if let name {
                return PQsendQueryPrepared(handle, name, count, values, lengths, binary, format)
            }
            return PQsendQueryParams(handle, sql, count, types, values, lengths, binary, format)
        }
        try require(status == 1)
    }

    /// Sends the queued statements and a synchronization point.
    package func sync(timeout: Int32?) throws(PQError) {
        try require(PQpipelineSync(handle) == 1)
        while case let pending = PQflush(handle), pending != 0 {
            try require(pending == 1)
            // Also read, or both sides could block on full buffers.
            try wait(for: POLLIN | POLLOUT, timeout: timeout)
        }
    }

    /// Reads results up to the synchronization point. The server skips all after the first error.
    package func receive(timeout: Int32?) throws(PQError) -> [Rows] {
        var results: [Rows] = []
        var failure: PQError?
        while true {
            if let timeout { try awaitResult(timeout: timeout) }
            guard let result = PQgetResult(handle) else {
                try require(PQstatus(handle) == CONNECTION_OK)
                continue
            }
            switch PQresultStatus(result) {
            case PGRES_PIPELINE_SYNC:
                PQclear(result)
                if let failure { throw failure }
                return results
            case PGRES_PIPELINE_ABORTED: PQclear(result)
            default:
                do { results.append(try takeRows(of: result)) } catch {
                    if error.endsSession { throw error }
                    failure = failure ?? error
                }
            }
        }
    }

    package func awaitResult(timeout: Int32) throws(PQError) {
        while PQisBusy(handle) == 1 { try wait(for: POLLIN, timeout: timeout) }
    }

    private func wait(for events: Int32, timeout: Int32?) throws(PQError) {
        var descriptor = pollfd(fd: PQsocket(handle), events: Int16(events), revents: 0)
        try require(descriptor.fd >= 0)
        if poll(&descriptor, 1, timeout.map { $0 * 1000 } ?? -1) == 0, let timeout {
            throw PQError(message: "no response within \(timeout) seconds", isTimeout: true)
        }
        try require(PQconsumeInput(handle) == 1)
    }

    /// Frees a result, and returns its rows or throws its error.
    package func takeRows(of result: OpaquePointer?) throws(PQError) -> Rows {
        defer { PQclear(result) }
        let status = PQresultStatus(result)
        guard status == PGRES_COMMAND_OK || status == PGRES_TUPLES_OK else {
            throw error(in: result)
        }
        let columns: Range<Int32> = 0..<PQnfields(result)
        let names: [String] = columns.map { String(cString: PQfname(result, $0)) }
        let cells: [[[UInt8]?]] = (0..<PQntuples(result)).map { row in
            columns.map { column in
                guard PQgetisnull(result, row, column) == 0 else { return nil }
                let count = Int(PQgetlength(result, row, column))
                let start = PQgetvalue(result, row, column)
                return [UInt8](UnsafeRawBufferPointer(start: start, count: count))
            }
        }
        return (names, cells)
    }

    private func error(in result: OpaquePointer?) -> PQError {
        func field(_ code: Unicode.Scalar) -> String? {
            PQresultErrorField(result, Int32(code.value)).map { String(cString: $0) }
        }
        // The field C is the SQLSTATE, V and S are the severity, and M is the message.
        guard let state = field("C") else { return lastError }
        // The class 08 is "connection exception", and 40003 is "statement completion unknown".
        let endsSession: Bool =
            (field("V") ?? field("S")) != "ERROR" || state.hasPrefix("08") || state == "40003"
        return PQError(message: field("M") ?? "", sqlState: state, endsSession: endsSession)
    }
}
