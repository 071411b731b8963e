// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics
internal import MeshHealth

/// A file that lists the latest starts since an orderly stop, in order to detect a crash loop.
///
/// It is never synced, because a lost entry only delays a warning.
struct StartLog {
    private let path: String

    init(in directory: String) { path = directory + "/starts" }

    private var exists: Bool { FileManager.default.fileExists(atPath: path) }

    /// Adds a time in seconds since 1970, and returns the list.
    func append(_ time: UInt32) throws -> [UInt32] {
        let bytes: [UInt8] = exists ? try SystemFile(path).read(upTo: 256) : []
        let earlier: [UInt32] = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
            .compactMap { UInt32($0) }
        let starts: [UInt32] = (earlier + [time]).suffix(ClientFacts.startsNeeded)
        try Data(starts.map { "\($0)\n" }.joined().utf8).write(to: URL(filePath: path))
        return starts
    }

    func clear() throws { if exists { try FileManager.default.removeItem(atPath: path) } }
}
