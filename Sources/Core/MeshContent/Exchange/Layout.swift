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

    /// Finds the chunks of an older release against which the changed chunks can be patched.
    ///
    /// The result maps the index of each new chunk to its `run` of consecutive new chunks and to
    /// their `base`: the chunks between the same unchanged neighbours in the old file.
    package func bases(in old: Layout) -> [Int: (run: [Int], base: [Int])] {
        let oldFiles = Dictionary(
            old.manifest.files.enumerated().map { ($0.element.path, $0.offset) },
            uniquingKeysWith: { first, _ in first })
        let oldIDs = Set(old.chunks.map(\.id))
        var found: [Int: (run: [Int], base: [Int])] = [:]
        for (index, file) in manifest.files.enumerated() {
            guard let oldFile = oldFiles[file.path] else { continue }
            let oldChunks = old.manifest.files[oldFile].chunks.map(\.id)
            var cursor = 0
            var start = 0
            while start < file.chunks.count {
                if oldIDs.contains(file.chunks[start].id) {
                    if let at = oldChunks[cursor...].firstIndex(of: file.chunks[start].id) {
                        cursor = at + 1
                    }
                    start += 1
                    continue
                }
                var end = start
                while end < file.chunks.count, !oldIDs.contains(file.chunks[end].id) { end += 1 }
                // The base ends at the next chunk that both versions share, or with the file.
                let stop =
                    end < file.chunks.count
                    ? oldChunks[cursor...].firstIndex(of: file.chunks[end].id) ?? cursor
                    : oldChunks.count
                let run = Self.distinct(chunkIndices[index][start..<end])
                let base = old.chunkIndices[oldFile][cursor..<max(cursor, stop)].map(Int.init)
                // A run that does not fit into one response is requested without a base.
                if !base.isEmpty, base.count <= 32, run.count <= 32,
                    size(of: run) <= ContentMessage.responseBytesMax,
                    old.size(of: base) <= ContentMessage.responseBytesMax
                {
                    for chunkIndex in run where found[chunkIndex] == nil {
                        found[chunkIndex] = (run, base)
                    }
                }
                start = end
            }
        }
        return found
    }

    private func size(of chunkIndices: [Int]) -> Int {
        chunkIndices.reduce(0) { $0 + Int(chunks[$1].byteCount) }
    }

    private static func distinct(_ chunkIndices: ArraySlice<Int32>) -> [Int] {
        var seen: Set<Int32> = []
        return chunkIndices.filter { seen.insert($0).inserted }.map(Int.init)
    }
}
