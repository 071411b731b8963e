// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshCrypto
import MeshIdentity
import MeshSetup

/// The key directory of a command that signs.
struct KeysOption: ParsableArguments {
    @Option(
        help: "The key directory. Default: $MESH_KEYS, then the context's keys, then ./keys.",
        completion: .directory)
    var keys: String?

    /// Finds the directory, and locks it until the command ends or calls `unlock`.
    ///
    /// - Parameter connection: the server that receives what is signed; nil for an offline command.
    func folder(for connection: Connection? = nil) throws -> KeyDirectory {
        let folder: KeyDirectory = try unlockedFolder(for: connection)
        folder.lock()
        return folder
    }

    /// Finds the directory for a command that neither signs nor writes there.
    func unlockedFolder(for connection: Connection? = nil) throws -> KeyDirectory {
        try Sodium.start()
        let environment: [String: String] = ProcessInfo.processInfo.environment
        if let keys { return KeyDirectory(keys) }
        if let path = environment["MESH_KEYS"], !path.isEmpty { return KeyDirectory(path) }
        if let path = try Self.keys(ofServer: connection) { return KeyDirectory(path) }
        if FileManager.default.fileExists(atPath: "keys") { return KeyDirectory("keys") }
        if case .development(let mesh) = try Target(context: connection?.context) {
            Console.notice("using the keys of the development mesh")
            return KeyDirectory(mesh.keys)
        }
        throw Failure(
            "this command needs the mesh's keys: give --keys DIR, set $MESH_KEYS, add --keys to the context, or run it beside ./keys",
            code: 64)
    }

    /// A context's keys apply only when the command addresses that context.
    private static func keys(ofServer connection: Connection?) throws -> String? {
        switch try Target(connection) {
        case .url, .installed: return nil
        case .socket(let path):
            let data: String = DataDirectory.folder(of: path)
            return [data, data + "/.."].map(DevDirectory.init).first(where: \.exists)?.keys
        case .context(_, let context): return context.keys
        // An offline command, such as `ticket create`, prefers ./keys to a development mesh's keys.
        case .development(let mesh): return connection == nil ? nil : mesh.keys
        }
    }
}
