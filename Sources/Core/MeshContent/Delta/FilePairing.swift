// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Finds the previous versions of a release's files. A wrong guess only makes a patch larger.
///
/// A file with a new path is paired with the removed files whose paths have the most similar words.
/// Only words that occur among both the removed and the added paths count. Hashes and versions do
/// not, whatever they look like.
struct FilePairing {
    private struct Candidate {
        let index: Int
        let size: Int
        let words: [String]
    }

    private static let predecessorsMax: Int = 4
    /// The words of a path, counted from its end, that are compared.
    private static let wordsMax: Int = 12
    /// A token of this many characters can occur in two unrelated hashes.
    private static let tolerance: Int = 2

    private var indexByPath: [String: Int] = [:]
    private let sharedWords: Set<String>
    /// The files whose paths the new release lacks, under each of their `keys`, in order of size.
    private var removedByKey: [String: [Candidate]] = [:]

    init(from old: Manifest, to new: Manifest) {
        var added: Set<String> = Set(new.files.map(\.path))
        var removed: [Candidate] = []
        for (index, file) in old.files.enumerated() {
            if added.remove(file.path) != nil {
                indexByPath[file.path] = index
            } else {
                let size = Int(clamping: file.byteCount)
                removed.append(Candidate(index: index, size: size, words: Self.words(file.path)))
            }
        }
        sharedWords = Set(removed.flatMap(\.words)).intersection(added.flatMap(Self.words))
        for file in removed.sorted(by: { ($0.size, $0.index) < ($1.size, $1.index) }) {
            let words: [String] = file.words.filter(sharedWords.contains)
            let candidate = Candidate(index: file.index, size: file.size, words: words)
            for key in Self.keys(old.files[file.index].path, words: words) {
                removedByKey[key, default: []].append(candidate)
            }
        }
    }

    /// Returns indices of old files, the likeliest first. Only the two next smaller and the two
    /// next larger files of each key are compared, so the work does not grow with the release.
    func predecessors(of file: Manifest.File) -> [Int] {
        if let index = indexByPath[file.path] { return [index] }
        let words: [String] = Self.words(file.path).filter(sharedWords.contains)
        let size = Int(clamping: file.byteCount)
        var ranks: [(distance: Int, sizeGap: Int, index: Int)] = []
        for key in Self.keys(file.path, words: words) {
            let group: [Candidate] = removedByKey[key] ?? []
            let split: Int = group.partitionPoint { $0.size >= size }
            // A much smaller file cannot supply the sixteenth that a patch has to save.
            for other in group[((split - 2)..<(split + 2)).clamped(to: group.indices)]
            where other.size >= size / 16 && !ranks.contains(where: { $0.index == other.index }) {
                let distance: Int =
                    Self.length(of: words, notIn: other.words)
                    + Self.length(of: other.words, notIn: words)
                ranks.append((distance, abs(other.size - size), other.index))
            }
        }
        ranks.sort { $0 < $1 }
        let distanceMax: Int = (ranks.first?.distance ?? 0) + Self.tolerance
        return ranks.prefix(Self.predecessorsMax).filter { $0.distance <= distanceMax }
            .map { $0.index }
    }

    private static func words(_ path: String) -> [String] {
        let words = path.utf8.split { "/.-_ ~@+".utf8.contains($0) }
        return words.suffix(wordsMax).map { String(decoding: $0, as: UTF8.self) }
    }

    /// Files are compared if they have the same extension, and especially a word in common, or if
    /// all their words are the same, as in `libtill.so.1` and `libtill.so.2`.
    private static func keys(_ path: String, words: [String]) -> Set<String> {
        let ending: String = fileExtension(of: path)
        var keys: Set<String> = Set(words.map { "\(ending)/\($0)" })
        keys.insert("\(ending)/")
        if !words.isEmpty { keys.insert(words.joined(separator: " ")) }
        return keys
    }

    private static func fileExtension(of path: String) -> String {
        let name = path.utf8.split(separator: UInt8(ascii: "/")).last
        let parts = name?.split(separator: UInt8(ascii: ".")).dropFirst()
        return parts?.last.map { String(decoding: $0, as: UTF8.self) } ?? ""
    }

    private static func length(of words: [String], notIn others: [String]) -> Int {
        words.reduce(0) { others.contains($1) ? $0 : $0 + $1.utf8.count }
    }
}
