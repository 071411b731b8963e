// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshBasics
import MeshYAML

/// The file that `fleet diff` and `fleet apply` read.
struct FleetFileArgument: ParsableArguments {
    private static let byteCountMax: Int = 16 << 20

    @Argument(help: "The fleet file, in YAML or JSON.", completion: .file())
    var file: String = "fleet.yaml"

    /// Reads the file, then opens the mesh and compares the two.
    func plan(for open: () async throws -> ManagedMesh) async throws -> (FleetPlan, ManagedMesh) {
        let bytes: [UInt8] = try SystemFile(file).read(upTo: Self.byteCountMax + 1)
        guard bytes.count <= Self.byteCountMax else {
            throw Failure("\(file) is larger than \(Console.size(Self.byteCountMax))")
        }
        do {
            let wanted = try FleetFile(
                text: SettingsText.decode(bytes, isJSON: file.hasSuffix(".json")))
            let mesh: ManagedMesh = try await open()
            return (try await FleetPlan(from: mesh, to: wanted), mesh)
        } catch let error as FleetFileError {
            throw Failure("\(file):\(error.line): \(error.reason)")
        }
    }
}
