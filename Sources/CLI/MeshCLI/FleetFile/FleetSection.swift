// SPDX-License-Identifier: Apache-2.0

/// One kind of thing that a fleet file declares, as it exists in a mesh.
///
/// Every section plans before any step runs. A plan depends only on what exists, so the next plan
/// completes an interrupted one.
protocol FleetSection {
    /// Reads the present state. Returns nil if that needs a centre, and the mesh has none yet.
    init?(observing mesh: ManagedMesh) async throws

    /// Adds what exists to a file that has the servers, and the entries of earlier sections.
    func export(into file: inout FleetFile) async throws

    /// Plans without changing anything. Throws `FleetFileError` if an entry cannot be applied.
    func steps(toward file: FleetFile) async throws -> [FleetStep]
}

/// One difference between a fleet file and the mesh, and the action that removes it.
struct FleetStep {
    enum Action: String, Encodable {
        case add, change
        /// Runs only with `--prune`, after all other steps and in the reverse order of sections.
        case remove
    }

    let action: Action
    /// The lines of the plan, such as `server york/a`. A step that works in bulk has several.
    let subjects: [String]
    /// What the step puts at risk. A plan with a warning needs consent.
    let warnings: [String]
    let perform: () async throws -> Void

    init(
        _ action: Action, _ subjects: [String], warnings: [String] = [],
        perform: @escaping () async throws -> Void
    ) {
        self.action = action
        self.subjects = subjects
        self.warnings = warnings
        self.perform = perform
    }
}
