// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshIndex
package import MeshQuery

extension SpoolSpace {
    /// The disk space that CSV results occupy until they are sent.
    convenience init(directory: String) {
        self.init(
            directory: directory, subject: "the CSV result", bytesMax: 1 << 30, reserve: 0,
            refusal: MeshError(
                .tooLarge,
                "CSV results are limited to 1 GiB at a time, and to half of the free disk space; select fewer rows or columns"
            ))
    }
}

/// The complete result of an SQL statement as CSV, on disk if it is large.
///
/// CSV has no way to report an error after its first row. So the statement ends before the response
/// begins, and a slow client holds neither a transaction nor an execution slot.
package struct CSVSpool: RowSink, Sendable {
    private static let chunkSize = 128 << 10

    private let writer: CSVWriter
    private let space: SpoolSpace
    private var file: SpoolFile?
    /// What follows the file's content.
    private var tail: [UInt8] = []

    init(_ writer: CSVWriter, in space: SpoolSpace) {
        self.writer = writer
        self.space = space
    }

    package mutating func begin(columns: [String]) {
        writer.append(columns.map { .text($0) }, to: &tail)
    }

    package mutating func append(_ row: [Scalar]) throws -> Bool {
        if tail.count >= Self.chunkSize {
            if file == nil { file = try SpoolFile(in: space) }
            try file?.append(tail)
            tail.removeAll(keepingCapacity: true)
        }
        writer.append(row, to: &tail)
        return true
    }

    /// The whole result, if it is small.
    package var bytes: [UInt8]? { file == nil ? tail : nil }

    /// Passes on the result in order. Reads the disk.
    package func forEachChunk(_ send: ([UInt8]) async throws -> Void) async throws {
        var offset = 0
        while let chunk = try file?.read(at: offset, count: Self.chunkSize), !chunk.isEmpty {
            offset += chunk.count
            try await send(chunk)
        }
        try await send(tail)
    }
}
