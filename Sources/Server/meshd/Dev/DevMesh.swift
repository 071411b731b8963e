// SPDX-License-Identifier: Apache-2.0

import Foundation
import Mesh
import MeshIdentity
import MeshProcess
import MeshReplication
import MeshSetup

/// `meshd --dev`: a throwaway mesh on loopback.
struct DevMesh {
    let source: SettingsSource
    let settings: Settings

    private var isTemporary: Bool { !settings.explicit.contains("data") }

    func run(nodes wanted: Int?) async throws {
        guard settings.joinTicket == nil else {
            throw SettingsError(description: "--dev creates its own mesh; remove join.ticket")
        }
        let registry = DevRegistry()
        let directory: DevDirectory = try registry.register(
            data: isTemporary ? nil : settings.mesh.dataDirectory)
        defer { registry.unregister() }
        let count: Int = try await DevProvisioning(directory: directory).prepare(nodes: wanted)
        let perNode: [String: GivenSetting] = settings.given.byKey.filter {
            $1.setting.traits.contains(.perNode)
        }
        if count > 1, let key = perNode.keys.min() {
            throw SettingsError(description: "\(key) cannot be set for more than one node")
        }
        let nodes: [DevNode] = try DevNode.plan(
            count: count, in: directory, source: source, settings: settings)
        let banner: String = banner(nodes, directory)
        guard count == 1 else { return try await DevSupervisor(nodes: nodes, banner: banner).run() }
        let own: SettingsSource = nodes[0].source
        try await ServerProcess(source: own, settings: try await own.read()).run {
            StandardStream.output.write(banner.utf8)
        }
    }

    private func banner(_ nodes: [DevNode], _ directory: DevDirectory) -> String {
        let addresses: [String] = nodes.map {
            "  \($0.name)       \($0.url) (mesh \($0.meshAddress))"
        }
        let namespaces: [String] = DevProvisioning.namespaces.map { "\($0) (\($1.merge.name))" }
        return """
            Holdfast \(meshVersion) development mesh. Do not use it in production. Ctrl-C stops it.

            \(addresses.joined(separator: "\n"))
              Console     \(nodes[0].url)/ui
              Namespaces  \(namespaces.joined(separator: ", "))
              Data        \(directory.path)\(isTemporary ? " (deleted on exit; --data DIR keeps it)" : "")
              Keys        \(directory.keys)

            Try:

              curl -X PUT \(nodes[0].url)/v1/records/menu/soup -H 'Content-Type: application/json' -d '{"cents":450}'
              curl \(nodes[0].url)/v1/records/menu/soup
              meshctl peers


            """
    }
}
