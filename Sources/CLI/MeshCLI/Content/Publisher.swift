// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshAPI
import MeshBasics
import MeshContent
import MeshCore
import MeshCrypto
import MeshTrust

/// A folder on a publisher's machine, cut into chunks.
struct ContentFolder {
    struct Source {
        let place: Int
        let path: String
        let offset: UInt64
        let byteCount: Int
    }

    let root: String
    let manifest: Manifest
    let layout: Layout
    /// The state of the directory before it was read.
    let snapshot: FolderSnapshot
    /// The file that is also published as the fallback page.
    private let fallback: String?

    /// Walks a folder: regular files only, the executable bit kept, links refused or left out.
    ///
    /// - Parameter progress: called with the bytes read so far.
    init(_ root: String, channel: String, options: FolderOptions, progress: (UInt64) -> Void) throws
    {
        self.root = root
        var files: [Manifest.File] = []
        var read: UInt64 = 0
        snapshot = try FolderSnapshot(root, options)
        for path in snapshot.paths {
            if let fault = ContentPath.fault(Array(path.utf8)) {
                throw Failure("cannot publish '\(path)': \(fault); rename or remove it")
            }
            files.append(try Self.cut(root, path, read: &read, progress: progress))
        }
        fallback = try options.fallback.map { try Self.addFallback($0, to: &files, in: root) }
        guard files.count <= ContentSpecification.filesMax else {
            throw Failure(
                "\(root) has \(files.count) files, but a release may have at most \(ContentSpecification.filesMax); split it into several channels"
            )
        }
        let list = Manifest(channel: channel, files: files)
        // What every server would refuse is refused here, with the same words.
        do throws(ContentRefusal) { manifest = try Manifest(decoding: list.encoded) } catch {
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

    private static func cut(
        _ root: String, _ path: String, read: inout UInt64, progress: (UInt64) -> Void
    ) throws -> Manifest.File {
        let whole = "\(root)/\(path)"
        let handle = open(whole, O_RDONLY | O_NOFOLLOW | O_CLOEXEC)
        guard handle >= 0 else {
            throw Failure("cannot read \(whole): \(String(cString: strerror(errno)))")
        }
        defer { close(handle) }
        var status = stat()
        fstat(handle, &status)
        var chunks: [Manifest.Chunk] = []
        var buffer: [UInt8] = []
        var isAtEnd = false
        var start = 0
        while true {
            if !isAtEnd, buffer.count - start < ContentSpecification.chunkBytesMax {
                buffer.removeFirst(start)
                start = 0
                isAtEnd = try !Self.fill(&buffer, handle, path: whole)
            }
            guard start < buffer.count else { break }
            let length = buffer.withUnsafeBytes {
                Chunker.cut(UnsafeRawBufferPointer(rebasing: $0[start...]))
            }
            let id = Manifest.id(of: Array(buffer[start..<(start + length)]))
            chunks.append(Manifest.Chunk(id: id, byteCount: UInt32(length)))
            start += length
            read += UInt64(length)
            progress(read)
        }
        return Manifest.File(
            path: path, isExecutable: status.st_mode & 0o100 != 0, chunks: chunks)
    }

    /// - Returns: whether there was more.
    private static func fill(_ buffer: inout [UInt8], _ handle: CInt, path: String) throws -> Bool {
        let size = 4 << 20
        var failed = false
        let more = [UInt8](unsafeUninitializedCapacity: size) { space, count in
            let got = read(handle, space.baseAddress, size)
            failed = got < 0
            count = max(0, got)
        }
        if failed { throw Failure("cannot read \(path): \(String(cString: strerror(errno)))") }
        buffer += more
        return !more.isEmpty
    }

    /// The bytes of a chunk, checked: a file that changed meanwhile is not published half old.
    func chunk(_ place: Int) throws -> [UInt8] {
        let chunk = layout.chunks[place]
        guard let position = layout.positions[place].first else { return [] }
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

extension KeyFolder {
    /// Every signing key in the folder whose file begins so.
    func signingKeys(_ prefix: String) throws -> [SigningKey] {
        let names = try FileManager.default.names(in: path)
        return try names.filter { $0.hasPrefix(prefix) && $0.hasSuffix(".key") }.sorted().map {
            guard let seed = Bytes32(try readSecret($0)) else {
                throw Failure("\(path)/\($0) is not a valid key file")
            }
            return SigningKey(seed: seed, isGuarded: true)
        }
    }

    /// Makes new publish keys for a channel and has the root keys in the folder sign its charter.
    func makeCharter(
        _ channel: String, epoch: UInt32, publishers: Int, threshold: Int
    ) throws -> Charter {
        let root = try root()
        let roots = try rootKeys(of: root, for: "creating publish keys for '\(channel)'")
        let keys = try (0..<publishers).map { _ in try Self.newKey() }
        for (index, key) in keys.enumerated() {
            try writeSecret(key.seed.array, "publish-\(channel)-\(epoch)-\(index + 1).key")
        }
        let charter = Charter(
            channel: channel, epoch: epoch, threshold: UInt8(threshold),
            keys: keys.map(\.publicKey.id), root: root, signers: roots)
        var writer = WireWriter()
        charter.encode(to: &writer)
        try write(writer.bytes, "charter-\(channel)")
        Console.complain(
            "created the publish keys of channel '\(channel)': \(path)/publish-\(channel)-\(epoch)-*.key"
        )
        return charter
    }

    /// The channels whose charters lie in the folder.
    func channels() throws -> [String] {
        let names = try FileManager.default.names(in: path)
        return names.filter { $0.hasPrefix("charter-") }.map { String($0.dropFirst(8)) }.sorted()
    }

    /// The charter that lies in the folder; nil if there is none.
    func charter(_ channel: String) throws -> Charter? {
        let file = "charter-\(channel)"
        guard FileManager.default.fileExists(atPath: "\(path)/\(file)") else { return nil }
        var reader = WireReader(try read(file))
        do { return try Charter(from: &reader, root: try root()) } catch {
            throw Failure("\(path)/\(file): \(error)")
        }
    }

    /// The number for the next release of a channel, which is noted beside the keys before it is
    /// signed: a server that hides releases can't have one number signed twice.
    ///
    /// - Parameters:
    ///   - latest: the newest release that the server shows.
    ///   - isKept: whether the number will be used.
    func nextRelease(
        of channel: String, _ charter: Charter, after latest: ReleaseNumber?, isKept: Bool = true
    ) throws -> ReleaseNumber {
        let name = "last-release-\(channel)"
        var last: ReleaseNumber?
        if FileManager.default.fileExists(atPath: "\(path)/\(name)") {
            let text = String(decoding: try read(name), as: UTF8.self)
            last = ReleaseNumber(text.stripped)
            guard last != nil else {
                throw Failure(
                    "\(path)/\(name) is corrupt; write the newest release number into it, such as 1.4"
                )
            }
        }
        let versions = [last, latest].compactMap(\.self).filter { $0.epoch == charter.epoch }
            .map(\.version)
        let version = versions.max() ?? 0
        guard version < .max - 3 else {
            throw Failure(
                "channel '\(channel)' has used all release numbers of epoch \(charter.epoch); run 'meshctl content rotate'"
            )
        }
        // The number between two publications is for the way back that is signed with each.
        let number = ReleaseNumber(epoch: charter.epoch, version: version / 2 * 2 + 2)
        if isKept { try write(Array("\(number)\n".utf8), name) }
        return number
    }
}
