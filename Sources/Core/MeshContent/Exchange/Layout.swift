// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A manifest with lookup tables between its files and its distinct chunks.
package final class Layout: Sendable {
    /// One occurrence of a chunk: the index of a file, and a byte offset in it.
    package struct Position: Sendable {
        package let file: Int
        package let offset: UInt64
    }

    /// The occurrences of all chunks in one array, because an array for each costs far more memory.
    package struct Positions: Sendable {
        fileprivate let all: [Position]
        /// Where each chunk's occurrences begin in `all`, and where the last chunk's end.
        fileprivate let starts: [Int32]

        package subscript(chunk: Int) -> [Position] {
            Array(all[Int(starts[chunk])..<Int(starts[chunk + 1])])
        }
    }

    package let manifest: Manifest
    /// The distinct chunks in order of first occurrence. A chunk index refers to this array.
    package let chunks: [Manifest.Chunk]
    /// All occurrences of each chunk, by chunk index.
    package let positions: Positions
    package let chunkIndices: [[Int32]]
    /// A hash of each file's content, which is the same on every server.
    package let fileHashes: [Digest]

    package init(_ manifest: Manifest) {
        var chunks: [Manifest.Chunk] = []
        var counts: [Int32] = []
        var indexByHash: [Digest: Int32] = [:]
        chunkIndices = manifest.files.map { file in
            file.chunks.map { chunk -> Int32 in
                if let index = indexByHash[chunk.id] {
                    counts[Int(index)] += 1
                    return index
                }
                indexByHash[chunk.id] = Int32(chunks.count)
                chunks.append(chunk)
                counts.append(1)
                return Int32(chunks.count - 1)
            }
        }
        var starts: [Int32] = [0]
        for count in counts { starts.append(starts[starts.count - 1] + count) }
        var next: [Int32] = starts
        var all = [Position](
            repeating: Position(file: 0, offset: 0), count: Int(starts[counts.count]))
        for (file, indices) in chunkIndices.enumerated() {
            var offset: UInt64 = 0
            for (index, chunk) in zip(indices, manifest.files[file].chunks) {
                all[Int(next[Int(index)])] = Position(file: file, offset: offset)
                next[Int(index)] += 1
                offset += UInt64(chunk.byteCount)
            }
        }
        fileHashes = manifest.files.map { file in
            var ids = WireWriter(reserving: file.chunks.count * 32)
            for chunk in file.chunks { ids.append(chunk.id) }
            return Blake2b.hash(ids.bytes)
        }
        self.manifest = manifest
        self.chunks = chunks
        positions = Positions(all: all, starts: starts)
    }

    /// Shares the memory of the paths and chunk lists that other layouts have too.
    package convenience init(_ manifest: Manifest, sharingWith others: [Layout]) {
        var files: [Manifest.File] = manifest.files
        for other in others {
            var index: Int = 0
            for file in other.manifest.files {
                let path: String.UTF8View = file.path.utf8
                while index < files.count, files[index].path.utf8.lexicographicallyPrecedes(path) {
                    index += 1
                }
                // Equal strings may differ in their bytes.
                if index < files.count, files[index] == file,
                    files[index].path.utf8.elementsEqual(path)
                {
                    files[index] = file
                }
            }
        }
        self.init(Manifest(channel: manifest.channel, files: files))
    }

    /// Files with equal keys have the same content and mode, so they can share an inode.
    package func key(ofFile index: Int) -> Digest {
        let hash: Digest = fileHashes[index]
        return manifest.files[index].isExecutable ? Blake2b.hash(prefix: 2, hash.array) : hash
    }

    /// Builds an index of the files by key.
    package func filesByKey() -> [Digest: Int] {
        var files = [Digest: Int](minimumCapacity: fileHashes.count)
        for index in fileHashes.indices { files[key(ofFile: index)] = index }
        return files
    }

    package func etag(ofFile index: Int) -> String {
        Hex.encode(fileHashes[index].array.prefix(16))
    }

    func byteCount(of indices: some Sequence<Int>) -> Int {
        indices.reduce(0) { $0 + Int(chunks[$1].byteCount) }
    }
}

extension Layout {
    /// Names a chunk for an operator, by the first file that contains it.
    package func describe(chunk index: Int) -> String {
        guard let position = positions[index].first else { return "chunk \(index)" }
        let path: String = manifest.files[position.file].path
        return "the chunk at byte \(position.offset) of \(manifest.channel)/\(path)"
    }
}
