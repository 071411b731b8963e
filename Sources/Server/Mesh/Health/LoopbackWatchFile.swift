// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics
internal import MeshContent
internal import MeshIdentity

/// Keeps the `LoopbackWatch` across restarts. A server that has run without this file was open,
/// and one whose file is empty or corrupt has no watch.
struct LoopbackWatchFile: Sendable {
    private let path: String

    /// Marks a new server. Call it before its stores exist, because its first start may be killed.
    init(in directory: DataDirectory) {
        path = directory.path + "/loopback-watch"
        let hasRunBefore: Bool = [directory.database, directory.path + "/content"].contains {
            FileManager.default.fileExists(atPath: $0)
        }
        // Opening the store explains a disk that cannot be written.
        if directory.isJoined, !hasRunBefore { try? save(nil) }
    }

    var exists: Bool { FileManager.default.fileExists(atPath: path) }

    func read() throws -> LoopbackWatch? {
        let bytes: [UInt8] = try SystemFile(path).read(upTo: 256)
        return bytes.isEmpty ? nil : try JSONDecoder().decode(LoopbackWatch.self, from: Data(bytes))
    }

    func save(_ watch: LoopbackWatch?) throws {
        let bytes: [UInt8] = try watch.map { Array(try JSONEncoder().encode($0)) } ?? []
        try DataDirectory.write(bytes, to: path, mode: 0o600)
    }

    func remove() throws { if exists { try FileManager.default.removeItem(atPath: path) } }
}
