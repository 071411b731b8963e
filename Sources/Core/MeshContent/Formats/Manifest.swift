// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// The list of a release's files, each described by the hashes of its chunks.
package struct Manifest: Hashable, Sendable {
    package struct Chunk: Hashable, Sendable {
        /// BLAKE2b-256 of a zero byte and the chunk's bytes.
        package let id: Digest
        package let byteCount: UInt32

        package init(id: Digest, byteCount: UInt32) {
            self.id = id
            self.byteCount = byteCount
        }
    }

    package struct File: Hashable, Sendable {
        /// The path relative to the release's directory.
        package let path: String
        package let isExecutable: Bool
        /// The chunks in file order. An empty file has none.
        package let chunks: [Chunk]

        package init(path: String, isExecutable: Bool, chunks: [Chunk]) {
            self.path = path
            self.isExecutable = isExecutable
            self.chunks = chunks
        }

        package var byteCount: UInt64 { chunks.reduce(0) { $0 + UInt64($1.byteCount) } }
    }

    /// Included so that two channels never share a manifest, even if their files are identical.
    package let channel: String
    /// The files, sorted by the bytes of their paths.
    package let files: [File]

    /// The caller must validate the channel and the paths, and ensure that the paths are unique.
    package init(channel: String, files: [File]) {
        self.channel = channel
        self.files = files.sorted { $0.path.utf8.lexicographicallyPrecedes($1.path.utf8) }
    }

    package var byteCount: UInt64 { files.reduce(0) { $0 + $1.byteCount } }

    package static func id(of chunk: [UInt8]) -> Digest { Blake2b.hash(prefix: 0, chunk) }

    package static func id(ofManifest bytes: [UInt8]) -> Digest { Blake2b.hash(prefix: 1, bytes) }

    package var encoded: [UInt8] {
        var writer = WireWriter(reserving: files.count * 128)
        writer.u8(1)  // The format version.
        writer.short(channel.utf8)
        writer.count(files.count)
        for file in files {
            writer.medium(Array(file.path.utf8))
            writer.u8(file.isExecutable ? 1 : 0)
            writer.count(file.chunks.count)
            for chunk in file.chunks {
                writer.append(chunk.id)
                writer.varint(UInt64(chunk.byteCount))
            }
        }
        return writer.bytes
    }

    /// Decodes a manifest and validates every path. One invalid entry rejects the whole manifest.
    package init(decoding bytes: [UInt8]) throws(ReleaseError) {
        let files: [File]
        do throws(WireError) {
            guard bytes.count <= ContentSpecification.manifestBytesMax else {
                throw .tooLong(
                    "manifest", bytes.count, limit: ContentSpecification.manifestBytesMax)
            }
            var reader = WireReader(bytes)
            guard try reader.u8() == 1 else { throw .invalid("manifest version") }
            channel = try reader.name("channel")
            let count = try reader.count("files", limit: ContentSpecification.filesMax)
            var list: [File] = []
            var totalChunks = 0
            for _ in 0..<count { list.append(try Self.file(&reader, &totalChunks)) }
            try reader.finish()
            files = list
        } catch {
            throw .malformed("manifest", error)
        }
        try Self.check(files)
        self.files = files
    }

    private static func file(
        _ reader: inout WireReader, _ totalChunks: inout Int
    ) throws(WireError) -> File {
        let bytes = try reader.medium("path", limit: ContentSpecification.pathBytesMax)
        guard let path = String(validating: bytes, as: UTF8.self) else { throw .invalid("path") }
        let flags = try reader.u8()
        guard flags <= 1 else { throw .invalid("mode") }
        let count = try reader.count("chunks", limit: ContentSpecification.chunksMax)
        totalChunks += count
        guard totalChunks <= ContentSpecification.chunksMax else {
            throw .tooLong("chunks", totalChunks, limit: ContentSpecification.chunksMax)
        }
        var list: [Chunk] = []
        // An encoded chunk has at least 33 bytes, so a false count cannot exhaust memory.
        list.reserveCapacity(min(count, reader.left / 33))
        for _ in 0..<count {
            let id: Digest = try reader.bytes32()
            let size = try reader.varint()
            guard (1...UInt64(ContentSpecification.chunkBytesMax)).contains(size) else {
                throw .invalid("chunk length")
            }
            list.append(Chunk(id: id, byteCount: UInt32(clamping: size)))
        }
        return File(path: path, isExecutable: flags == 1, chunks: list)
    }

    private static func check(_ files: [File]) throws(ReleaseError) {
        var names: Set<String> = []
        var folders: Set<String> = []
        var previousPath: [UInt8] = []
        var lengths: [Digest: UInt32] = [:]
        for file in files {
            for chunk in file.chunks {
                let knownLength = lengths.updateValue(chunk.byteCount, forKey: chunk.id)
                if let knownLength, knownLength != chunk.byteCount {
                    throw .malformed("manifest", .invalid("chunk of two lengths"))
                }
            }
            let bytes = Array(file.path.utf8)
            if let fault = ContentPath.violation(bytes) { throw .badPath(file.path, fault) }
            guard previousPath.isEmpty || previousPath.lexicographicallyPrecedes(bytes) else {
                throw .malformed("manifest", .unordered("paths"))
            }
            previousPath = bytes
            guard names.insert(ContentPath.folded(file.path)).inserted else {
                throw .badPath(file.path, "differs from another path only in case")
            }
            for (index, byte) in bytes.enumerated() where byte == UInt8(ascii: "/") {
                folders.insert(
                    ContentPath.folded(String(decoding: bytes.prefix(index), as: UTF8.self)))
            }
        }
        if let clash = names.intersection(folders).min() {
            throw .badPath(clash, "a file and a folder of one name")
        }
    }
}
