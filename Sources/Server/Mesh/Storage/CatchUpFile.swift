// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshRuntime
internal import MeshStore

/// A file whose presence records, across restarts, that the server has yet to catch up with peers.
struct CatchUpFile: CatchUpMarker {
    private let path: String

    init(in directory: DataDirectory) { path = DataDirectory.catchUpMarker(of: directory.database) }

    func read() throws -> [UInt8]? {
        guard FileManager.default.fileExists(atPath: path) else { return nil }
        return Array(try Data(contentsOf: URL(filePath: path)))
    }

    func write(_ content: [UInt8]) throws {
        try DataDirectory.write(content, to: path, mode: 0o600)
    }

    func remove() throws { try FileManager.default.removeItem(atPath: path) }
}
