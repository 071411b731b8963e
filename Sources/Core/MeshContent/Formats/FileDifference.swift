// SPDX-License-Identifier: Apache-2.0

/// How one file differs between two releases.
package enum FileDifference: Sendable {
    case added(Manifest.File)
    case removed(Manifest.File)
    /// The content or the executable bit differs.
    case changed(from: Manifest.File, to: Manifest.File)

    package var path: String {
        switch self {
        case .added(let file), .removed(let file), .changed(_, let file): file.path
        }
    }

    /// Lists the differences by path. Paths that differ only in Unicode normalisation name the same
    /// file, as they do when a client requests a file.
    package static func all(from old: [Manifest.File], to new: [Manifest.File]) -> [Self] {
        var unmatched: [String: Manifest.File] = Dictionary(minimumCapacity: old.count)
        for file in old { unmatched[file.path] = file }
        var differences: [Self] = new.compactMap { file -> Self? in
            guard let before = unmatched.removeValue(forKey: file.path) else { return .added(file) }
            return before == file ? nil : .changed(from: before, to: file)
        }
        for file in old where unmatched[file.path] != nil { differences.append(.removed(file)) }
        return differences.sorted { $0.path < $1.path }
    }
}
