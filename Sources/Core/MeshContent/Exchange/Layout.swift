// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// A manifest with lookup tables between its files and its distinct chunks.
package final class Layout: Sendable {
    /// One occurrence of a chunk: the index of a file, and a byte offset in it.
    package struct Position: Sendable {
        package let file: Int
        package let offset: UInt64
    }

    package let manifest: Manifest
    /// The distinct chunks in order of first occurrence. A chunk index refers to this array.
    package let chunks: [Manifest.Chunk]
    /// All occurrences of each chunk, by chunk index.
    package let positions: [[Position]]
    package let chunkIndices: [[Int32]]
    /// A hash of each file's content, which is the same on every server.
    package let etags: [String]

    package init(_ manifest: Manifest) {
        self.manifest = manifest
        var chunks: [Manifest.Chunk] = []
        var positions: [[Position]] = []
        var chunkIndices: [[Int32]] = []
        var indexByHash: [Digest: Int32] = [:]
        for (index, file) in manifest.files.enumerated() {
            var offset: UInt64 = 0
            var list: [Int32] = []
            list.reserveCapacity(file.chunks.count)
            for chunk in file.chunks {
                let chunkIndex: Int32
                if let found = indexByHash[chunk.id] {
                    chunkIndex = found
                } else {
                    chunkIndex = Int32(chunks.count)
                    indexByHash[chunk.id] = chunkIndex
                    chunks.append(chunk)
                    positions.append([])
                }
                positions[Int(chunkIndex)].append(Position(file: index, offset: offset))
                list.append(chunkIndex)
                offset += UInt64(chunk.byteCount)
            }
            chunkIndices.append(list)
        }
        etags = manifest.files.map { file in
            var ids: [UInt8] = []
            ids.reserveCapacity(file.chunks.count * 32)
            for chunk in file.chunks { ids += chunk.id.array }
            return Hex.encode(Blake2b.hash(ids).array.prefix(16))
        }
        self.chunks = chunks
        self.positions = positions
        self.chunkIndices = chunkIndices
    }

    func byteCount(of indices: some Sequence<Int>) -> Int {
        indices.reduce(0) { $0 + Int(chunks[$1].byteCount) }
    }
}
