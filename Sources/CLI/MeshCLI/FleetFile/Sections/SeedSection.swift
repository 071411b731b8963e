// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTrust

/// The addresses of the centre. A file without any leaves them as they are.
struct SeedSection: FleetSection {
    private let mesh: ManagedMesh

    init(observing mesh: ManagedMesh) { self.mesh = mesh }

    func export(into file: inout FleetFile) { file.seeds = mesh.state.seeds }

    func steps(toward file: FleetFile) -> [FleetStep] {
        let old: [Address] = mesh.state.seeds
        guard !file.seeds.isEmpty, !mesh.state.isSettled(at: .seeds(file.seeds)) else { return [] }
        let was: String = old.isEmpty ? "" : " (was \(Self.text(old)))"
        return [
            FleetStep(
                old.isEmpty ? .add : .change, ["seeds: \(Self.text(file.seeds))\(was)"],
                risks: SeedsCommand.risks(from: old, to: file.seeds)
            ) {
                try await mesh.sign([.seeds(file.seeds)])
            }
        ]
    }

    private static func text(_ seeds: [Address]) -> String {
        seeds.map(\.description).joined(separator: " ")
    }
}
