// SPDX-License-Identifier: Apache-2.0

import MeshClient
import MeshHTTP
import MeshReplication
import MeshSetup

/// The name, addresses and settings of one node of a development mesh.
struct DevNode: Sendable {
    /// The distance between the HTTP ports of consecutive nodes, where those ports are free.
    private static let portStep: Int = 10

    let site: String
    let name: String
    let url: String
    /// The URL for other devices. It differs from `url` if the node listens on every address.
    let lanURL: String
    let http: Listener
    let mesh: Listener
    let data: String
    var source: SettingsSource

    var meshAddress: String { mesh.localAddress }

    func admin(timeout: Duration = .seconds(30)) -> NodeClient {
        NodeClient(.socket(data + "/admin.sock"), timeout: timeout)
    }

    /// Chooses ports and settings. Node 1 takes the addresses that the user gave.
    static func plan(
        _ layout: DevLayout, in directory: DevDirectory, source: SettingsSource, settings: Settings
    ) throws -> [DevNode] {
        var (mesh, http) = try firstListeners(settings)
        var nodes: [DevNode] = []
        for (number, server) in zip(1..., layout.servers) {
            if number > 1 {
                mesh = try mesh.on(port: 0).probe()
                let next: Int = http.port + portStep
                let isTaken: Bool = next > UInt16.max || next == Listener.all(in: settings)[0].port
                http =
                    try (try? http.on(port: isTaken ? 0 : next).probe()) ?? http.on(port: 0).probe()
            }
            let url: String = settings.api.scheme + http.localAddress
            let lanURL: String =
                settings.api.reachableHost.map {
                    settings.api.scheme
                        + Listener(setting: http.setting, host: $0, port: http.port).address
                } ?? url
            let seeds: [DevNode] = nodes.filter { [server.site, layout.centre].contains($0.site) }
            let defaults: [String: String] = [
                "discovery.enabled": "false", "store.volatile": "true", "log.level": "warning",
                "http.loopback": "open", "http.urls": url, "backup.max.age": "0",
                "mesh.seeds": seeds.map(\.meshAddress).joined(separator: ","),
            ]
            var source: SettingsSource = source
            source.flags.merge(defaults.filter { !settings.explicit.contains($0.key) }) { $1 }
            source.flags["data"] = directory.data(of: number)
            source.flags["mesh.listen"] = mesh.address
            source.flags["http.listen"] = http.address
            nodes.append(
                DevNode(
                    site: server.site, name: server.name, url: url, lanURL: lanURL, http: http,
                    mesh: mesh,
                    data: directory.data(of: number), source: source))
        }
        return nodes
    }

    private static func firstListeners(_ settings: Settings) throws -> (Listener, Listener) {
        let listeners: [Listener] = Listener.all(in: settings)
        guard let http = listeners.first(where: { $0.setting == "http.listen" }) else {
            throw SettingsError("http.listen cannot be 'none' with --dev")
        }
        do { try http.probe() } catch {
            throw SetupError("\(error) (choose another with --http-listen 127.0.0.1:PORT)")
        }
        let any = Listener(setting: "mesh.listen", host: "127.0.0.1", port: 0)
        return (try (settings.explicit.contains("mesh.listen") ? listeners[0] : any).probe(), http)
    }
}
