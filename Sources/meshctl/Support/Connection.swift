// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshClient
import MeshSetup

/// Which server a command asks: what the command line says, else `$MESH_URL` or `$MESH_DATA`, else
/// the `Target`.
struct Connection: ParsableArguments {
    @Option(help: "The admin socket of the local node.") var socket: String?
    @Option(help: "The data directory of the local node.") var data: String?
    @Option(help: "Another node's API, http://HOST:PORT or https://HOST:PORT.") var url: String?
    @Option(help: "A file with the token for --url.") var tokenFile: String?
    @Option(help: "A file with the certificate (PEM) that signs those of https:// servers.")
    var authority: String?
    @Option(help: "A mesh by its name in 'meshctl context list'.") var context: String?
    @Option(help: "Seconds for which the server may be silent before it is given up.")
    var timeout = 60

    func validate() throws {
        guard (1...86_400).contains(timeout) else {
            throw ValidationError("--timeout is 1 to 86400 seconds")
        }
        guard [socket ?? data, url, context].count(where: { $0 != nil }) <= 1 else {
            throw ValidationError("--url, --context and --socket or --data each name a server")
        }
    }

    func client() throws -> NodeClient {
        NodeClient(try endpoint(), patience: .seconds(timeout))
    }

    private func endpoint() throws -> Endpoint {
        let environment = ProcessInfo.processInfo.environment
        if let url { return try Self.http(url, tokenFile, authority: authority, source: "--url") }
        if let socket { return .socket(socket) }
        if let data { return .socket(data + "/admin.sock") }
        if context == nil, let url = environment["MESH_URL"] {
            return try Self.http(
                url, tokenFile ?? environment["MESH_TOKEN_FILE"],
                authority: authority ?? environment["MESH_AUTHORITY"], source: "$MESH_URL")
        }
        if context == nil, let data = environment["MESH_DATA"] {
            return .socket(data + "/admin.sock")
        }
        let target = try Target(context: context)
        if context == nil { target.warnIfDevelopmentMeshIsHidden() }
        switch target {
        case .installed: return .socket(Target.installedData + "/admin.sock")
        case .development(let mesh): return .socket((mesh.runningNode ?? mesh.path) + "/admin.sock")
        case .context(let name, let context):
            if let host = context.ssh {
                return .socket(try Tunnel.open(to: host, socket: context.remoteSocket))
            }
            return try Self.http(
                context.url ?? "", context.tokenFile, authority: context.authority,
                source: "context \(name)")
        }
    }

    /// - Parameter source: where the address was given, for the error.
    static func http(
        _ url: String, _ tokenFile: String?, authority: String?, source: String
    ) throws -> Endpoint {
        let token = try tokenFile.map { path in
            guard let bytes = FileManager.default.contents(atPath: path) else {
                throw Failure("\(path) cannot be read")
            }
            return String(decoding: bytes, as: UTF8.self)
                .trimmingCharacters(in: .whitespacesAndNewlines)
        }
        guard let endpoint = Endpoint(url: url, token: token, authority: authority) else {
            throw ValidationError(
                "\(source) is http://HOST:PORT or https://HOST:PORT, not '\(url)'")
        }
        return endpoint
    }
}
