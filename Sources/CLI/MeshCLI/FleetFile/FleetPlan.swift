// SPDX-License-Identifier: Apache-2.0

/// The steps from a mesh to a fleet file, in the order in which they run.
struct FleetPlan {
    /// No mesh's name begins like this, so `--confirm` can take either.
    static let idPrefix: String = "plan:"

    struct Difference: Encodable {
        let action: FleetStep.Action
        let subject: String
        let detail: String?
    }

    struct Report: Encodable {
        let differences: [Difference]
        let risks: [String]
        /// Includes the risks.
        let warnings: [String]
        let unresolved: [String]
        let leftAlone: [String]
        let plan: String
    }

    /// The sites that the file declares.
    let sites: [String]
    /// All that the file declares, as in `FleetFile.names`.
    let names: Set<String>
    /// A hash of the file.
    let file: String
    private(set) var steps: [FleetStep] = []
    /// The subjects that no file has declared, which only `--prune` removes.
    private(set) var foreign: [String] = []
    /// What `FleetReview` found suspicious in the file.
    var warnings: [String] = []
    private var unresolved: [String] = []
    private let prunesForeign: Bool
    private let lastRevision: String
    /// What an earlier file declared and this one omits.
    private var omitted: Set<String> = []
    /// The omitted names that still exist in the mesh.
    private var outstanding: Set<String> = []

    init(from mesh: ManagedMesh, to file: FleetFile, hash: String) async throws {
        sites = Array(file.sites.keys)
        names = file.names
        self.file = hash
        prunesForeign = mesh.prunesForeign
        lastRevision = mesh.memory.revisions.last?.id ?? ""
        // Without a centre, nothing shows whether an omitted name still exists.
        if mesh.client != nil {
            omitted = mesh.memory.names.subtracting(names).filter { !file.omitsParent(of: $0) }
        }
        let owned: Set<String> = names.union(mesh.memory.names)
        var removals: [FleetStep] = []
        if let step = mesh.catchUp { steps.append(step) }
        for section in try await mesh.observe() {
            var own: [FleetStep] = []
            for step in try await section.steps(toward: file) {
                outstanding.formUnion(step.names)
                let isForeign: Bool = !owned.isSuperset(of: step.names)
                if isForeign { foreign += step.subjects }
                if !step.subjects.isEmpty, !isForeign || prunesForeign { own.append(step) }
            }
            steps += own.filter { $0.action != .remove }
            removals = own.filter { $0.action == .remove } + removals
        }
        steps += removals
        for name in omitted.sorted() where name.hasPrefix("channel ") || name == "list of seeds" {
            outstanding.insert(name)
            mesh.leaveUnresolved("the file no longer has the \(name), which cannot be removed")
        }
        unresolved = mesh.unresolved
    }

    /// Changes with the file, the last revision and the steps. It ignores the risks' texts,
    /// whose counts of records change all the time.
    var id: String {
        let parts: [String] = steps.flatMap { step -> [String] in
            ["\(step.action) \(step.risks.count)"] + (step.identity ?? step.subjects)
        }
        return Self.idPrefix + FleetRevision.hash([file, lastRevision] + parts)
    }

    /// The names that no file owns once these steps have run.
    func released(by performed: [FleetStep]) -> [String] {
        omitted.subtracting(outstanding.subtracting(performed.flatMap(\.names))).sorted()
    }

    var report: Report {
        Report(
            differences: steps.flatMap { step in
                step.subjects.map {
                    Difference(action: step.action, subject: $0, detail: step.detail)
                }
            }, risks: steps.flatMap(\.risks),
            warnings: steps.flatMap { $0.risks + $0.warnings } + warnings,
            unresolved: unresolved, leftAlone: prunesForeign ? [] : foreign, plan: id)
    }

    func show() {
        for step in steps {
            let suffix: String = step.detail.map { ": \($0)" } ?? ""
            for line in step.lines { Console.line(line + suffix) }
            for risk in step.risks { Console.line("! \(risk)") }
        }
        (steps.flatMap(\.warnings) + warnings).forEach(Console.warn)
        if prunesForeign {
            for subject in foreign {
                Console.warn("--prune removes what no recorded file declared: \(subject)")
            }
        } else if !foreign.isEmpty {
            Console.report(
                "left alone \(Console.count(foreign.count, "item")) that no recorded file declared (run: meshctl fleet diff --prune)"
            )
        }
    }
}
