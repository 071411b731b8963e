// SPDX-License-Identifier: Apache-2.0

/// The steps from a mesh to a fleet file, in the order in which they run.
struct FleetPlan {
    struct Difference: Encodable {
        let action: FleetStep.Action
        let subject: String
    }

    struct Report: Encodable {
        let differences: [Difference]
        let warnings: [String]
    }

    /// The sites that the file declares.
    let sites: [String]
    private(set) var updates: [FleetStep] = []
    private(set) var removals: [FleetStep] = []

    init(from mesh: ManagedMesh, to file: FleetFile) async throws {
        sites = Array(file.sites.keys)
        if let step = mesh.catchUp { updates.append(step) }
        for section in try await mesh.observe() {
            let steps: [FleetStep] = try await section.steps(toward: file).filter {
                !$0.subjects.isEmpty
            }
            updates += steps.filter { $0.action != .remove }
            removals = steps.filter { $0.action == .remove } + removals
        }
    }

    var steps: [FleetStep] { updates + removals }

    var report: Report {
        Report(
            differences: steps.flatMap { step in
                step.subjects.map { Difference(action: step.action, subject: $0) }
            }, warnings: steps.flatMap(\.warnings))
    }

    func show() {
        for step in steps {
            let sign: String =
                switch step.action {
                case .add: "+"
                case .change: "~"
                case .remove: "-"
                }
            for subject in step.subjects { Console.line("\(sign) \(subject)") }
            for warning in step.warnings { Console.line("! \(warning)") }
        }
    }
}
