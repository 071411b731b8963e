// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics
internal import MeshIdentity

/// A file that lists the hosts that have presented a token, so that a restarted server can still
/// tell its own clients from stray traffic.
struct KnownClients {
    private static let byteCountMax: Int = 1 << 16

    private let path: String
    private var saved: Set<String> = []

    init(in directory: String) { path = directory + "/clients" }

    mutating func load() throws -> Set<String> {
        guard FileManager.default.fileExists(atPath: path) else { return [] }
        let bytes: [UInt8] = try SystemFile(path).read(upTo: Self.byteCountMax)
        saved = Set(String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init))
        return saved
    }

    /// A write that fails is repeated only with the next change.
    mutating func save(_ hosts: Set<String>) throws {
        guard hosts != saved else { return }
        saved = hosts
        let text: String = hosts.sorted().map { $0 + "\n" }.joined()
        try DataDirectory.write(Array(text.utf8), to: path, mode: 0o600)
    }
}
