// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Mesh
import MeshBasics
import MeshHTTP
import MeshProcess
import MeshReplication
import MeshSetup

/// `meshd --dev`: a throwaway mesh on loopback.
struct DevMesh {
    let source: SettingsSource
    let settings: Settings

    private var isTemporary: Bool { !settings.explicit.contains("data") }

    func run(_ wanted: DevLayout?) async throws {
        guard settings.joinTicket == nil else {
            throw SettingsError("--dev creates its own mesh; remove join.ticket")
        }
        let registry = DevRegistry()
        let directory: DevDirectory = try registry.register(
            data: isTemporary ? nil : settings.mesh.dataDirectory)
        defer { registry.unregister() }
        let layout: DevLayout = try await DevProvisioning(directory: directory).prepare(wanted)
        let count: Int = layout.servers.count
        let perNode: [String: GivenSetting] = settings.given.byKey.filter {
            // `auto` and `shared` name no port, so all servers can have them.
            $1.setting.traits.contains(.perNode)
                && ($0 != "content.listen" || settings.api.usesPagePort == nil)
        }
        if count > 1, let key = perNode.keys.min() {
            throw SettingsError("\(key) cannot be set for more than one server")
        }
        let nodes: [DevNode] = try DevNode.plan(
            layout, in: directory, source: source, settings: settings)
        let summary: String = summary(nodes, layout: layout, directory: directory)
        if layout == .shop {
            for key in ShopExample.reservedSettings where settings.explicit.contains(key) {
                throw SettingsError("\(key) cannot be set with --example")
            }
            return try await ShopExample(nodes: nodes, directory: directory, summary: summary).run()
        }
        let banner: String = summary + suggestions(nodes)
        if count > 1 {
            let supervisor = DevSupervisor(nodes: nodes, layout: layout)
            return try await supervisor.run { banner + supervisor.failoverCommands }
        }
        let own: SettingsSource = nodes[0].source
        try await ServerProcess(source: own, settings: try own.read()).run {
            StandardStream.output.write(banner.utf8)
        }
    }

    private func summary(_ nodes: [DevNode], layout: DevLayout, directory: DevDirectory) -> String {
        let addresses: [String] = nodes.map {
            let name: String = $0.name.padded(to: 12)
            return "  \(name)\($0.url) (mesh \($0.meshAddress))"
        }
        let namespaces: [String] = layout.namespaces.map { "\($0) (\($1.merge.name))" }
        return """
            Holdfast \(meshVersion) development mesh. Do not use it in production. Ctrl-C stops it.

            \(addresses.joined(separator: "\n"))
              Console     \(nodes[0].url)/ui
              Namespaces  \(namespaces.joined(separator: ", "))
              Data        \(directory.path)\(isTemporary ? " (deleted on exit; --data DIR keeps it)" : "")
              Keys        \(directory.keys)


            """
    }

    private func suggestions(_ nodes: [DevNode]) -> String {
        """
        Try:

          curl -X PUT \(nodes[0].url)/v1/records/menu/soup -H 'Content-Type: application/json' -d '{"cents":450}'
          curl \(nodes[0].url)/v1/records/menu/soup
          meshctl peers

        Keep a catalogue that only the centre writes in a register, such as menu. The kind fields
        costs several times as much, and is for objects that several writers patch.


        """
    }
}
