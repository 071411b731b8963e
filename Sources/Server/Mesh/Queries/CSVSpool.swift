// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshAPI
internal import MeshIndex
package import MeshQuery
internal import Synchronization

/// The disk space that CSV results occupy until they are sent.
final class SpoolSpace: Sendable {
    private static let bytesMax = 1 << 30

    let directory: String
    private let used = Mutex(0)

    init(directory: String) { self.directory = directory }

    /// Results never take more than half of the free space, which records need more.
    func claim(_ count: Int) throws(MeshError) {
        var disk = statvfs()
        let free =
            statvfs(directory, &disk) == 0 ? Int(clamping: disk.f_bavail &* disk.f_frsize) : 0
        let isGranted = used.withLock { used in
            guard used + count <= min(Self.bytesMax, free) else { return false }
            used += count
            return true
        }
        guard isGranted else {
            throw MeshError(
                .tooLarge,
                "CSV results are limited to 1 GiB at a time, and to half of the free disk space; select fewer rows or columns"
            )
        }
    }

    func release(_ count: Int) { used.withLock { $0 -= count } }
}

/// An unnamed temporary file, which disappears with this object.
private final class SpoolFile: Sendable {
    private let descriptor: Int32
    private let space: SpoolSpace
    private let size = Atomic(0)

    init(in space: SpoolSpace) throws(MeshError) {
        var path = Array("\(space.directory)/csv-XXXXXX".utf8CString)
        let descriptor = mkstemp(&path)
        guard descriptor >= 0 else { throw Self.failure() }
        unlink(path)
        // A reload executes the program again.
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        (self.descriptor, self.space) = (descriptor, space)
    }

    deinit {
        close(descriptor)
        space.release(size.load(ordering: .relaxed))
    }

    func append(_ bytes: [UInt8]) throws(MeshError) {
        try space.claim(bytes.count)
        size.add(bytes.count, ordering: .relaxed)
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
            guard count > 0 || errno == EINTR else { throw Self.failure() }
            rest = rest.dropFirst(max(count, 0))
        }
    }

    /// Empty at the end of the file.
    func read(at offset: Int, count: Int) throws(MeshError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        let found = pread(descriptor, &bytes, count, offset)
        guard found >= 0 else { throw Self.failure() }
        bytes.removeLast(count - found)
        return bytes
    }

    private static func failure() -> MeshError {
        let reason = String(cString: strerror(errno))
        return MeshError(.diskFull, "cannot buffer the CSV result in the data directory: \(reason)")
    }
}

/// The complete result of a statement as CSV, on disk if it is large.
///
/// CSV has no way to report an error after its first row. So the statement ends before the
/// response begins, and a slow client holds neither a transaction nor a turn.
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
