// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshAPI
import MeshContent

/// A directory that is being published, with its files split into content-defined chunks.
struct ContentFolder {
    let root: String
    let manifest: Manifest
    let layout: Layout
    /// The state of the directory before it was read.
    let snapshot: FolderSnapshot
    private let fallback: String?

    /// Reads and hashes the regular files. Of their modes, only the executable bit is kept.
    ///
    /// - Parameter progress: called with the bytes read so far.
    init(_ root: String, channel: String, options: FolderOptions, progress: (UInt64) -> Void) throws
    {
        self.root = root
        var files: [Manifest.File] = []
        var read: UInt64 = 0
        snapshot = try FolderSnapshot(root, options)
        for path in snapshot.paths {
            if let fault = ContentPath.violation(Array(path.utf8)) {
                throw Failure("cannot publish '\(path)': \(fault); rename or remove it")
            }
            files.append(try Self.chunkFile(root, path, read: &read, progress: progress))
        }
        fallback = try options.fallback.map { try Self.addFallback($0, to: &files, in: root) }
        guard files.count <= ContentSpecification.filesMax else {
            throw Failure(
                "\(root) has \(files.count) files, but a release may have at most \(ContentSpecification.filesMax); split it into several channels"
            )
        }
        let list = Manifest(channel: channel, files: files)
        // Decoding applies the same validation as a server, with the same error messages.
        do throws(ReleaseError) { manifest = try Manifest(decoding: list.encoded) } catch {
            throw Failure("cannot publish \(root): \(error)")
        }
        layout = Layout(manifest)
    }

    /// Lists a page a second time as the fallback, and returns its path as it is on disk.
    private static func addFallback(
        _ name: String, to files: inout [Manifest.File], in root: String
    ) throws -> String {
        guard let page = files.first(where: { $0.path == name }),
            [".html", ".htm"].contains(where: name.lowercased().hasSuffix)
        else { throw Failure("--fallback must name an HTML file within \(root), not '\(name)'") }
        if name == FallbackPage.path { return name }
        guard !files.contains(where: { $0.path == FallbackPage.path }) else {
            throw Failure(
                "\(root)/\(FallbackPage.path) is already the fallback page; remove it or --fallback"
            )
        }
        files.append(
            Manifest.File(path: FallbackPage.path, isExecutable: false, chunks: page.chunks))
        return page.path
    }

    private static func chunkFile(
        _ root: String, _ path: String, read: inout UInt64, progress: (UInt64) -> Void
    ) throws -> Manifest.File {
        let fullPath = "\(root)/\(path)"
        let file = try OpenFile(
            open(fullPath, O_RDONLY | O_NOFOLLOW | O_CLOEXEC), name: fullPath, verb: "read")
        var status = stat()
        fstat(file.descriptor, &status)
        var chunks: [Manifest.Chunk] = []
        var buffer: [UInt8] = []
        var isAtEnd = false
        var start = 0
        while true {
            if !isAtEnd, buffer.count - start < ContentSpecification.chunkBytesMax {
                buffer.removeFirst(start)
                start = 0
                let more: [UInt8] = try file.read(4 << 20)
                buffer += more
                isAtEnd = more.isEmpty
            }
            guard start < buffer.count else { break }
            let length = buffer.withUnsafeBytes {
                Chunker.firstChunkLength(UnsafeRawBufferPointer(rebasing: $0[start...]))
            }
            let id = Manifest.id(of: Array(buffer[start..<(start + length)]))
            chunks.append(Manifest.Chunk(id: id, byteCount: UInt32(length)))
            start += length
            read += UInt64(length)
            progress(read)
        }
        return Manifest.File(path: path, isExecutable: status.st_mode & 0o100 != 0, chunks: chunks)
    }

    /// Reads a chunk again and checks its hash, in case the file has changed since it was hashed.
    func chunk(_ index: Int) throws -> [UInt8] {
        let chunk = layout.chunks[index]
        guard let position = layout.positions[index].first else { return [] }
        let name = manifest.files[position.file].path
        let path = "\(root)/\(name == FallbackPage.path ? fallback ?? name : name)"
        let handle = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC)
        defer { if handle >= 0 { close(handle) } }
        let size = Int(chunk.byteCount)
        let bytes = [UInt8](unsafeUninitializedCapacity: size) { space, count in
            count = max(0, pread(handle, space.baseAddress, size, off_t(position.offset)))
        }
        guard Manifest.id(of: bytes) == chunk.id else {
            throw Failure("\(path) changed during the upload; publish again")
        }
        return bytes
    }
}
