// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshBasics
import MeshYAML

/// The arguments from which `fleet diff` and `fleet apply` make the same plan.
struct FleetFileArgument: ParsableArguments {
    private static let byteCountMax: Int = 16 << 20

    @Argument(help: "The fleet file, in YAML or JSON.", completion: .file())
    var file: String = "fleet.yaml"
    @Flag(help: "Also remove what single commands made and the file does not list.")
    var prune: Bool = false
    @Option(help: "The directory for the folders tickets and tokens.", completion: .directory)
    var out: String = "."

    /// Reads the file, then opens the mesh and compares the two.
    func plan(for open: () async throws -> ManagedMesh) async throws -> (FleetPlan, ManagedMesh) {
        let bytes: [UInt8] = try SystemFile(file).readWhole(atMost: Self.byteCountMax)
        do {
            let wanted = try FleetFile(
                text: SettingsText.decode(bytes, isJSON: file.hasSuffix(".json")))
            let mesh: ManagedMesh = try await open()
            mesh.prunesForeign = prune
            let hash: String = FleetRevision.hash([String(decoding: bytes, as: UTF8.self)])
            let review = try await FleetReview(of: wanted, at: mesh.client)
            let warnings: [FleetFileError] =
                try review.warnings() + AuthorityPlan.warnings(about: wanted, in: mesh.keys)
            var plan = try await FleetPlan(from: mesh, to: wanted, hash: hash)
            plan.warnings = warnings.map { "\(file):\($0.line): \($0.reason)" }
            return (plan, mesh)
        } catch let error as FleetFileError {
            throw Failure("\(file):\(error.line): \(error.reason)")
        }
    }
}
