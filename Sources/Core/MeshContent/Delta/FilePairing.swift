// SPDX-License-Identifier: Apache-2.0

/// Finds the previous versions of a release's files. A wrong guess only makes a patch larger.
struct FilePairing {
    private typealias Candidate = (index: Int, size: Int)

    private var indexByPath: [String: Int] = [:]
    /// The files whose paths the new release lacks, in order of size.
    private var removedByStem: [String: [Candidate]] = [:]

    init(from old: Manifest, to new: Manifest) {
        let paths: Set<String> = Set(new.files.map(\.path))
        for (index, file) in old.files.enumerated() {
            if paths.contains(file.path) {
                indexByPath[file.path] = index
            } else {
                let candidate: Candidate = (index, Int(clamping: file.byteCount))
                removedByStem[Self.stem(of: file.path), default: []].append(candidate)
            }
        }
        removedByStem = removedByStem.mapValues { $0.sorted { $0.size < $1.size } }
    }

    /// Returns indices of old files, the likeliest first. Bundlers give many files the same stem,
    /// such as `chunk`, so the two next smaller and the two next larger ones all qualify.
    func predecessors(of file: Manifest.File) -> [Int] {
        if let index = indexByPath[file.path] { return [index] }
        let candidates: [Candidate] = removedByStem[Self.stem(of: file.path)] ?? []
        let size = Int(clamping: file.byteCount)
        let split: Int = candidates.partitionPoint { $0.size >= size }
        let nearest: Range<Int> = ((split - 2)..<(split + 2)).clamped(to: candidates.indices)
        return candidates[nearest].sorted { abs($0.size - size) < abs($1.size - size) }.map(\.index)
    }

    /// Removes what could be a hash or a version: hexadecimal words, and eight characters between a
    /// separator and a dot. Unlike `Fingerprint`, this must not miss a hash that resembles a word.
    static func stem(of path: String) -> String {
        var words: [Substring] = []
        for (position, part) in path.split(separator: ".").enumerated() {
            if position > 0, part.count == 8 { continue }
            let name: Substring = part.dropLast(8).last == "-" ? part.dropLast(8) : part
            words += name.split { "/-_".contains($0) }.filter { !$0.allSatisfy(\.isHexDigit) }
        }
        return words.joined(separator: " ")
    }
}

extension Array {
    /// Finds the first index, or the end, from which all elements satisfy the predicate.
    func partitionPoint(where isPast: (Element) -> Bool) -> Int {
        var range: Range<Int> = indices
        while !range.isEmpty {
            let middle: Int = range.lowerBound + range.count / 2
            range =
                isPast(self[middle]) ? range.lowerBound..<middle : (middle + 1)..<range.upperBound
        }
        return range.lowerBound
    }
}
