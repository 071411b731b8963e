// SPDX-License-Identifier: Apache-2.0

/// A file, directory or link in a backup.
package struct ArchiveEntry: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        case file(size: Int)
        case directory
        /// The target is relative to the link's directory.
        case symbolicLink(String)
        /// The target is the path of an earlier file.
        case hardLink(String)
    }

    /// The only directory at the top level.
    package static let contentDirectory = "content"

    /// Relative to the data directory.
    package let path: String
    package let kind: Kind
    package let mode: UInt32

    package init(_ path: String, _ kind: Kind, mode: UInt32 = 0o600) {
        self.path = path
        self.kind = kind
        self.mode = mode & 0o777
    }

    package var isContent: Bool {
        path.utf8.prefix { $0 != UInt8(ascii: "/") }.elementsEqual(Self.contentDirectory.utf8)
    }

    package var size: Int { if case .file(let size) = kind { size } else { 0 } }
}

/// Admits only entries that stay inside the directory into which an archive is extracted.
struct PathRules {
    private typealias Components = [ArraySlice<UInt8>]
    private static let (dot, dotDot) = (Array(".".utf8)[...], Array("..".utf8)[...])

    /// An entry's parent must be one of these, so no path leads through a symbolic link.
    private var directories: Set<Components> = []

    mutating func admit(_ entry: ArchiveEntry) throws(BackupError) {
        let path = Self.split(entry.path)
        guard isAllowed(entry, at: path) else {
            throw .corrupt("the entry '\(entry.path)' is not allowed in a backup")
        }
        if entry.kind == .directory { directories.insert(path) }
    }

    private func isAllowed(_ entry: ArchiveEntry, at path: Components) -> Bool {
        guard path.allSatisfy(Self.isName) else { return false }
        if path.count == 1 {
            if case .file = entry.kind { return !entry.isContent }
            return entry.isContent && entry.kind == .directory
        }
        guard isInKnownDirectory(path) else { return false }
        switch entry.kind {
        case .file, .directory: return true
        case .hardLink(let target):
            let target = Self.split(target)
            return target.allSatisfy(Self.isName) && isInKnownDirectory(target)
        case .symbolicLink(let target):
            let target = Self.split(target)
            let levelsUp = target.prefix { $0 == Self.dotDot }.count
            return levelsUp < path.count - 1 && target[levelsUp...].allSatisfy(Self.isName)
        }
    }

    private func isInKnownDirectory(_ path: Components) -> Bool {
        directories.contains(Array(path.dropLast()))
    }

    private static func split(_ path: String) -> Components {
        Array(path.utf8).split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
    }

    private static func isName(_ name: ArraySlice<UInt8>) -> Bool {
        !name.isEmpty && name != dot && name != dotDot && !name.contains(0)
    }
}
