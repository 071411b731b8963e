// SPDX-License-Identifier: Apache-2.0

/// A file of a backup, with the content that it had when the snapshot was taken.
package struct SnapshotFile: Sendable {
    /// The file's name in the data directory.
    package let name: String
    package let size: Int
    /// Returns exactly the bytes of a range. Ranges must be read once each, in order, and start at
    /// multiples of `chunkByteCount`.
    package let read: @Sendable (Range<Int>) throws -> [UInt8]

    /// The most that one read asks for.
    package static let chunkByteCount = 1 << 18

    package init(name: String, size: Int, read: @escaping @Sendable (Range<Int>) throws -> [UInt8])
    {
        self.name = name
        self.size = size
        self.read = read
    }

    package init(name: String, bytes: [UInt8]) {
        self.init(name: name, size: bytes.count) { Array(bytes[$0]) }
    }
}

/// The content of a node's storage at one moment. Its resources are held until it is released.
package enum StorageSnapshot: Sendable {
    /// The files from which the storage can be opened.
    case files([SnapshotFile])
    /// The rows in a database server. Each call returns the next part, and nil after the last.
    case tables(@Sendable () throws -> TablePart?)
}

/// An optional capability of a backend: copying its content while it accepts writes.
package protocol BackupSource: Sendable {
    /// The storage as it is now, with every acknowledged write.
    ///
    /// - Returns: nil if a snapshot cannot start at this moment; try again shortly.
    func snapshot() throws -> StorageSnapshot?
}
