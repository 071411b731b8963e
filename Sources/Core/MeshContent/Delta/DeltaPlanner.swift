// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Divides the new chunks of changed files into deltas, and chooses the base of each.
///
/// The plan depends only on the two manifests. All sites with the same previous release therefore
/// request the same deltas, and share the sender's work.
package struct DeltaPlanner {
    /// The target or the base of the delta that is being filled.
    private struct Selection {
        let layout: Layout
        let bytesMax: Int
        var chunks: Set<Int> = []
        var byteCount: Int = 0

        func fits(_ indices: [Int]) -> Bool {
            let added: [Int] = indices.filter { !chunks.contains($0) }
            return chunks.count + added.count <= Delta.chunksMax
                && byteCount + layout.byteCount(of: added) <= bytesMax
        }

        mutating func add(_ indices: [Int]) {
            let added: [Int] = indices.filter { chunks.insert($0).inserted }
            byteCount += layout.byteCount(of: added)
        }

        mutating func take() -> [Range<Int>] {
            byteCount = 0
            return Array(exchange(&chunks, with: [])).ranges
        }
    }

    private let old: Layout
    private let new: Layout
    /// The chunks that the old release or a delta already supplies.
    private var covered: Set<Digest>
    private var target: Selection
    private var base: Selection
    private var subjects: [Delta.Subject] = []

    /// No chunk is in two targets. The chunks of a file without a predecessor are in none.
    package static func plan(from old: Layout, to new: Layout) -> [Delta.Subject] {
        var planner = DeltaPlanner(from: old, to: new)
        let pairing = FilePairing(from: old.manifest, to: new.manifest)
        for (index, file) in new.manifest.files.enumerated()
        where file.chunks.contains(where: { !planner.covered.contains($0.id) }) {
            planner.addFile(index, predecessors: pairing.predecessors(of: file))
        }
        planner.finishDelta()
        return planner.subjects
    }

    private init(from old: Layout, to new: Layout) {
        self.old = old
        self.new = new
        covered = Set(old.chunks.map(\.id))
        target = Selection(layout: new, bytesMax: Delta.targetBytesMax)
        base = Selection(layout: old, bytesMax: Delta.baseBytesMax)
    }

    private mutating func addFile(_ file: Int, predecessors: [Int]) {
        var whole = Selection(layout: old, bytesMax: Delta.baseBytesMax)
        for predecessor in predecessors {
            let chunks: [Int] = old.chunkIndices[predecessor].map { Int($0) }
            guard whole.fits(chunks) else { break }
            whole.add(chunks)
        }
        if !whole.chunks.isEmpty {
            let chunks: [Int] = Array(whole.chunks)
            for chunk in new.chunkIndices[file] { add(Int(chunk), against: chunks) }
        } else if let predecessor = predecessors.first {
            addLargeFile(file, predecessor: predecessor)
        }
    }

    /// Aligns two versions by the chunks that they share, and bases each chunk in between on the
    /// region at the corresponding position of the old version.
    private mutating func addLargeFile(_ file: Int, predecessor: Int) {
        let before: [Manifest.Chunk] = old.manifest.files[predecessor].chunks
        let after: [Manifest.Chunk] = new.manifest.files[file].chunks
        let oldOffsets: [Int] = Self.offsets(of: before)
        let newOffsets: [Int] = Self.offsets(of: after)
        // A chunk that repeats, such as one of zeros, says nothing about the position.
        let anchors: [Digest: Int] = Dictionary(grouping: before.indices) { before[$0].id }
            .compactMapValues { $0.count == 1 ? $0.first : nil }
        for run in after.indices.filter({ anchors[after[$0].id] == nil }).ranges {
            let previous: Int? = after[..<run.lowerBound].last.flatMap { anchors[$0.id] }
            let next: Int? = after[run.upperBound...].first.flatMap { anchors[$0.id] }
            let start: Int = oldOffsets[previous.map { $0 + 1 } ?? 0]
            let oldLength: Int = oldOffsets[next ?? before.count] - start
            let newLength: Int = newOffsets[run.upperBound] - newOffsets[run.lowerBound]
            // The anchors are out of order if a part of the file has moved.
            let scale: Double = oldLength < 0 ? 1 : Double(oldLength) / Double(newLength)
            let margin: Int = min(max(oldLength, newLength), Delta.marginBytes)
            for position in run where !covered.contains(after[position].id) {
                let distance: Int = newOffsets[position] - newOffsets[run.lowerBound]
                let centre: Int = start + Int(Double(distance) * scale)
                let first: Int = oldOffsets.partitionPoint { $0 >= centre - margin }
                let end: Int = oldOffsets.partitionPoint { $0 >= centre + margin }
                let region = old.chunkIndices[predecessor].prefix(end).dropFirst(first)
                add(Int(new.chunkIndices[file][position]), against: region.map { Int($0) })
            }
        }
    }

    /// Returns the offset of each chunk in its file, followed by the file's size.
    private static func offsets(of chunks: [Manifest.Chunk]) -> [Int] {
        var offsets: [Int] = [0]
        for (index, chunk) in chunks.enumerated() {
            offsets.append(offsets[index] + Int(chunk.byteCount))
        }
        return offsets
    }

    private mutating func add(_ chunk: Int, against region: [Int]) {
        guard !region.isEmpty, covered.insert(new.chunks[chunk].id).inserted else { return }
        if !target.fits([chunk]) || !base.fits(region) {
            finishDelta()
            // A publisher with another chunker could fill a region with tiny chunks.
            guard base.fits(region) else { return }
        }
        target.add([chunk])
        base.add(region)
    }

    private mutating func finishDelta() {
        guard !target.chunks.isEmpty else { return }
        subjects.append(.chunks(target.take(), base: base.take()))
    }
}
