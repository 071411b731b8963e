// SPDX-License-Identifier: Apache-2.0

package import MeshContent
internal import Synchronization

/// The release of a channel that is served: all of it as of one moment.
package struct ServedRelease: Sendable {
    /// One file of it.
    package struct File: Sendable {
        /// Within the release.
        package let path: String
        /// On disk.
        package let place: String
        /// How many bytes.
        package let byteCount: Int
        /// A hash of its content: equal on every server.
        package let etag: String
        /// Whether it has changed on disk and must not be served.
        package let isDamaged: Bool
    }

    /// Which release.
    package let number: ReleaseNumber
    let layout: Layout
    let folder: String
    let damaged: Set<String>
    let unicodePaths = UnicodePathIndex()

    /// Looks a file up by its path, in composed or decomposed form.
    package func file(_ path: String) -> File? {
        let files = layout.manifest.files
        guard let index = exactIndex(of: path) ?? unicodePaths.index(of: path, in: files) else {
            return nil
        }
        let file = files[index]
        let place = "\(folder)/\(file.path)"
        return File(
            path: file.path, place: place, byteCount: Int(clamping: file.byteCount),
            etag: layout.etags[index], isDamaged: damaged.contains(place))
    }

    private func exactIndex(of path: String) -> Int? {
        let wanted = Array(path.utf8)
        let files = layout.manifest.files
        var (low, high) = (0, files.count)
        while low < high {
            let middle = (low + high) / 2
            if files[middle].path.utf8.lexicographicallyPrecedes(wanted) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return low < files.count && files[low].path.utf8.elementsEqual(wanted) ? low : nil
    }
}

/// The non-ASCII paths of one release, indexed on first use. Strings compare by canonical
/// equivalence, and a manifest never has two equivalent paths.
final class UnicodePathIndex: Sendable {
    private let indexes = Mutex<[String: Int]?>(nil)

    func index(of path: String, in files: [Manifest.File]) -> Int? {
        guard !Self.isASCII(path) else { return nil }
        return indexes.withLock { indexes in
            if indexes == nil {
                let pairs = files.enumerated().lazy.filter { !Self.isASCII($0.element.path) }
                indexes = Dictionary(pairs.map { ($0.element.path, $0.offset) }) { first, _ in first
                }
            }
            return indexes?[path]
        }
    }

    private static func isASCII(_ path: String) -> Bool { path.utf8.allSatisfy { $0 < 0x80 } }
}
