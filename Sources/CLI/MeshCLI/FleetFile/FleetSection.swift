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
        /// Runs after all other steps and in the reverse order of sections.
        case remove
    }

    let action: Action
    /// The lines of the plan, such as `server york/a`. A step that works in bulk has several.
    let subjects: [String]
    /// What the step would lose, which needs consent.
    private let losses: [String]
    let warnings: [String]
    /// What a removal removes, as in `FleetFile.names`; empty if only a file can have made it.
    let names: [String]
    let perform: () async throws -> Void
    /// Whether a removal needs no consent.
    var isRoutine: Bool = false
    /// Replaces `subjects` in the plan's ID if those depend on the time.
    var identity: [String]?
    /// Follows each subject in the printed plan.
    var detail: String?

    init(
        _ action: Action, _ subjects: [String], risks: [String] = [], warnings: [String] = [],
        names: [String] = [], perform: @escaping () async throws -> Void
    ) {
        self.action = action
        self.subjects = subjects
        losses = risks
        self.warnings = warnings
        self.names = names
        self.perform = perform
    }

    /// Returns a step that never runs, so that names which cannot be removed now stay remembered.
    static func postponing(_ names: [String]) -> FleetStep {
        FleetStep(.remove, [], names: names) {}
    }

    var isGuardedRemoval: Bool { action == .remove && !isRoutine }

    /// A removal is a risk even if its section says no more about it.
    var risks: [String] {
        guard isGuardedRemoval, losses.isEmpty else { return losses }
        return ["clients lose the \(Console.abbreviated(subjects))"]
    }

    /// The subjects with their signs.
    var lines: [String] {
        let sign: String =
            switch action {
            case .add: "+"
            case .change: "~"
            case .remove: "-"
            }
        return subjects.map { "\(sign) \($0)" }
    }
}
