// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshIdentity

/// The operator's saved connections by name, as stored in `contexts.json`. `used` is the default.
struct Contexts: Codable {
    struct Context: Codable {
        var url: String?
        var tokenFile: String?
        var authority: String?
        var ssh: String?
        var data: String?
        var keys: String?

        /// The admin socket on the host that ssh reaches.
        var remoteSocket: String { (data ?? "/var/lib/mesh") + "/admin.sock" }
    }

    /// The built-in context for this host's own server.
    static let local = "local"

    var used: String?
    var all: [String: Context] = [:]

    private static var path: String {
        let environment = ProcessInfo.processInfo.environment
        let folder =
            environment["XDG_CONFIG_HOME"].flatMap { $0.hasPrefix("/") ? $0 : nil }
            ?? URL.homeDirectory.path + "/.config"
        return folder + "/meshctl/contexts.json"
    }

    static func read() throws -> Contexts {
        guard FileManager.default.fileExists(atPath: path) else { return Contexts() }
        guard let bytes = FileManager.default.contents(atPath: path),
            let contexts = try? JSONDecoder().decode(Contexts.self, from: bytes)
        else { throw Failure("\(path) is unreadable or malformed; fix it or remove it") }
        return contexts
    }

    func write() throws {
        let folder = DataDirectory.folder(of: Self.path)
        try FileManager.default.createPrivateDirectory(folder)
        try DataDirectory.write(Array(try MeshJSON.encode(self)), to: Self.path, mode: 0o600)
    }
}
