// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics
internal import MeshContent
internal import MeshIdentity

/// Keeps the `LoopbackWatch` across restarts. A server that has run without this file was open.
struct LoopbackWatchFile: Sendable {
    private let path: String
    private let hasRunBefore: Bool

    /// Call this before the stores of records and content are opened, which creates them.
    init(in directory: DataDirectory) {
        path = directory.path + "/loopback-watch"
        hasRunBefore = [directory.database, directory.path + "/content"].contains {
            FileManager.default.fileExists(atPath: $0)
        }
    }

    private var exists: Bool { FileManager.default.fileExists(atPath: path) }

    /// Reads the file, or else creates it.
    func open(at nowMs: UInt64) throws -> LoopbackWatch {
        if exists {
            let bytes: [UInt8] = try SystemFile(path).read(upTo: 256)
            return try JSONDecoder().decode(LoopbackWatch.self, from: Data(bytes))
        }
        let watch = LoopbackWatch(version: meshVersion, startMs: hasRunBefore ? nowMs : nil)
        try DataDirectory.write(Array(try JSONEncoder().encode(watch)), to: path, mode: 0o600)
        return watch
    }

    func remove() throws { if exists { try FileManager.default.removeItem(atPath: path) } }
}
