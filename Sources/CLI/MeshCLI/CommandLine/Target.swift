// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshIdentity
import MeshSetup

/// The server that a command addresses.
enum Target {
    case url(String, isFromEnvironment: Bool)
    case socket(String)
    case installed
    case context(name: String, Contexts.Context)
    case development(DevDirectory)

    static let installedData: String = "/var/lib/mesh"

    /// The data directory of a command that works on a server's files.
    static func dataPath(_ flag: String?) -> String {
        flag ?? ProcessInfo.processInfo.environment["MESH_DATA"] ?? installedData
    }

    /// The server's data directory, if it is on this host.
    var localDirectory: String? {
        switch self {
        case .url, .context: nil
        case .socket(let path): DataDirectory.folder(of: path)
        case .installed: Self.installedData
        case .development(let mesh): mesh.runningNode ?? mesh.path
        }
    }

    /// Chooses the server that a flag names, then `$MESH_URL`, then `$MESH_DATA`, then the default.
    ///
    /// - Parameter connection: the command's flags; nil for a command that has none.
    init(_ connection: Connection?) throws {
        let environment: [String: String] = ProcessInfo.processInfo.environment
        if let url = connection?.url {
            self = .url(url, isFromEnvironment: false)
        } else if let socket = connection?.socket {
            self = .socket(socket)
        } else if let data = connection?.data {
            self = .socket(data + "/admin.sock")
        } else if let context = connection?.context {
            self = try Target(context: context)
        } else if let url = environment["MESH_URL"] {
            self = .url(url, isFromEnvironment: true)
        } else if let data = environment["MESH_DATA"] {
            self = .socket(data + "/admin.sock")
        } else {
            self = try Target(context: nil)
        }
    }

    /// Chooses the named context, the context in use, the installed server or a development mesh,
    /// in that order. Starting `meshd --dev` never redirects commands meant for a real server.
    init(context: String?) throws {
        let contexts: Contexts = try Contexts.read()
        guard
            let name = context ?? ProcessInfo.processInfo.environment["MESH_CONTEXT"]
                ?? contexts.used
        else {
            let isInstalled: Bool = access(Self.installedData + "/certificate", R_OK) == 0
            self =
                isInstalled
                ? .installed : try Self.runningMesh().map(Self.development) ?? .installed
            return
        }
        if name == Contexts.local {
            self = .installed
        } else if let context = contexts.all[name] {
            self = .context(name: name, context)
        } else if name == "dev", let mesh = try Self.runningMesh() {
            self = .development(mesh)
        } else {
            throw Failure("unknown context '\(name)' (run: meshctl context list)")
        }
    }

    /// The one development mesh that is running; nil if there is none.
    static func runningMesh() throws -> DevDirectory? {
        let meshes: [DevDirectory] = DevRegistry().running
        guard meshes.count <= 1 else {
            let choices: String = meshes.map(\.path).joined(separator: ", ")
            throw Failure(
                "several development meshes are running; set $MESH_DATA to one of \(choices)")
        }
        return meshes.first
    }

    func warnIfDevelopmentMeshIsHidden() {
        let chosen: String
        switch self {
        case .url, .socket, .development: return
        case .installed: chosen = "the installed server"
        case .context(let name, _): chosen = "the context '\(name)'"
        }
        guard !DevRegistry().running.isEmpty else { return }
        Console.notice("using \(chosen); for the development mesh add --context dev")
    }
}
