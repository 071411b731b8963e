// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import MeshContent
internal import MeshCore

/// An open file of a stored release, which returns only bytes that match the manifest's hashes.
package final class ReleaseFile: Sendable {
    package enum Failure: Error {
        /// The file is missing, unreadable or modified.
        case damaged
        /// The process lacks descriptors or memory, which says nothing about the file.
        case unavailable(String)
    }

    /// The part of a read that remains.
    package struct Cursor: Sendable {
        fileprivate var range: Range<Int>
        fileprivate var chunk = 0
        /// The file offset of the next chunk to read, whose index in the manifest is `chunk`.
        fileprivate var offset = 0

        package init(_ range: Range<Int>) { self.range = range }
    }

    /// A range of at most this many bytes is read in one piece.
    package static let pieceBytes = 256 << 10

    private let descriptor: CInt
    private let path: String
    private let entry: Manifest.File
    private let content: Digest
    private let stamps: StampTable

    /// Opens the file and checks its type and size.
    package init(_ index: Int, of layout: Layout, at path: String, stamps: StampTable)
        throws(Failure)
    {
        let entry: Manifest.File = layout.manifest.files[index]
        // Without O_NONBLOCK, a pipe in the file's place would block the caller for ever.
        let descriptor = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
        guard descriptor >= 0 else { throw Self.failure(errno) }
        var status = stat()
        guard fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG,
            UInt64(clamping: status.st_size) == entry.byteCount
        else {
            close(descriptor)
            throw .damaged
        }
        self.descriptor = descriptor
        self.path = path
        self.entry = entry
        content = layout.fileHashes[index]
        self.stamps = stamps
    }

    deinit { close(descriptor) }

    /// The file's stamp, if that has not moved since the file was known to be intact.
    package var verifiedStamp: FileStamp? {
        let stamp = FileStamp(descriptor: descriptor)
        return stamps.vouches(for: stamp, content: content) ? stamp : nil
    }

    /// Returns a function that checks with one system call that the verified file is unchanged, and
    /// has not been found corrupt since, in any tree.
    package func watch() -> (@Sendable () -> Bool)? {
        guard let stamp = verifiedStamp else { return nil }
        return { [stamps, content, path] in
            FileStamp(fileAt: path) == stamp && stamps.vouches(for: stamp, content: content)
        }
    }

    /// Hashes the whole file unless its stamp is verified, and remembers the result.
    package func verify() throws(Failure) {
        guard verifiedStamp == nil else { return }
        let stamp: FileStamp? = FileStamp(descriptor: descriptor).flatMap { $0.isRecent ? nil : $0 }
        var cursor = Cursor(0..<Int(clamping: entry.byteCount))
        let space: UnsafeMutableRawBufferPointer = .allocate(byteCount: spaceBytes, alignment: 16)
        defer { space.deallocate() }
        while try read(&cursor, into: space) != nil {}
        if stamp == FileStamp(descriptor: descriptor) { stamps.record(stamp, content: content) }
    }

    /// The space that any piece needs, with the rest of its first and last chunks.
    package var spaceBytes: Int {
        min(
            Int(clamping: entry.byteCount), Self.pieceBytes + 2 * ContentSpecification.chunkBytesMax
        )
    }

    /// Reads the next piece, and checks every chunk that it touches.
    ///
    /// - Returns: where the piece lies in `space`; nil at the end of the range.
    package func read(
        _ cursor: inout Cursor, into space: UnsafeMutableRawBufferPointer
    ) throws(Failure) -> Range<Int>? {
        let range = cursor.range
        var (start, end) = (cursor.offset, cursor.offset)
        var first = cursor.chunk
        let goal = min(range.upperBound, range.lowerBound + Self.pieceBytes)
        while !range.isEmpty, end < goal, cursor.chunk < entry.chunks.count {
            end += Int(entry.chunks[cursor.chunk].byteCount)
            cursor.chunk += 1
            if end <= range.lowerBound { (start, first) = (end, cursor.chunk) }
        }
        guard start < end else { return nil }
        precondition(end - start <= space.count)
        try fill(space, count: end - start, from: start)
        var rest: Slice<UnsafeMutableRawBufferPointer> = space[...]
        for chunk in first..<cursor.chunk {
            let bytes = UnsafeRawBufferPointer(
                rebasing: rest.prefix(Int(entry.chunks[chunk].byteCount)))
            guard stamps.chunks.matches(bytes, chunk: chunk, of: entry, content: content) else {
                // Later requests are then refused before their headers, while the repair waits.
                stamps.forget(fileAt: path)
                throw .damaged
            }
            rest = rest.dropFirst(bytes.count)
        }
        let last = min(end, range.upperBound)
        (cursor.offset, cursor.range) = (end, last..<range.upperBound)
        return (range.lowerBound - start)..<(last - start)
    }

    private func fill(
        _ space: UnsafeMutableRawBufferPointer, count: Int, from offset: Int
    ) throws(Failure) {
        var filled = 0
        while filled < count {
            let start: UnsafeMutableRawPointer? = space.baseAddress?.advanced(by: filled)
            let got: Int = pread(descriptor, start, count - filled, off_t(offset + filled))
            guard got > 0 else { throw Self.failure(got < 0 ? errno : 0) }
            filled += got
        }
    }

    private static func failure(_ error: CInt) -> Failure {
        [EMFILE, ENFILE, ENOMEM, EINTR].contains(error)
            ? .unavailable(String(cString: strerror(error))) : .damaged
    }
}
