// SPDX-License-Identifier: Apache-2.0

import MeshTrust

/// Runs steps between the two entries of their revision.
///
/// Of two runs that planned from the same revision, the second is refused before its first step.
struct RevisionRecorder {
    let mesh: ManagedMesh
    let plan: FleetPlan

    func perform(_ steps: [FleetStep]) async throws {
        try await mesh.prepare()
        let added: [String] = plan.names.subtracting(mesh.memory.names).sorted()
        let released: [String] = plan.released(by: steps)
        let resumed: FleetRevision? = interruptedRevision(covering: steps)
        let isIdle: Bool =
            steps.isEmpty && added.isEmpty && released.isEmpty && resumed == nil
            && !mesh.state.isContested(RevisionEntry.register)
        guard !isIdle, try canSign() else {
            for step in steps { try await step.perform() }
            return
        }
        var revision: FleetRevision = resumed ?? newRevision(of: steps)
        if resumed == nil {
            try await mesh.sign(RevisionEntry(revision: revision, names: added).settings())
        }
        for step in steps { try await step.perform() }
        revision.isComplete = true
        revision.plan = []
        try await mesh.sign(RevisionEntry(revision: revision, names: released).settings())
        if steps.isEmpty { Console.report("recorded the file as a revision") }
    }

    /// Returns the last revision if this run continues it and removes only what it listed.
    private func interruptedRevision(covering steps: [FleetStep]) -> FleetRevision? {
        guard let last = mesh.memory.revisions.last, !last.isComplete, last.origin == mesh.origin,
            last.file == plan.file
        else { return nil }
        let removals: [String] = steps.filter(\.isGuardedRemoval).flatMap(\.lines)
        return Set(last.plan).isSuperset(of: removals) ? last : nil
    }

    /// A script that only extends tokens has never needed the passphrase.
    private func canSign() throws -> Bool {
        do { _ = try mesh.keys.enrolKey(of: mesh.keys.root()) } catch  where !Console.isInteractive
        {
            Console.warn("this revision is not recorded: \(error)")
            return false
        }
        return true
    }

    private func newRevision(of steps: [FleetStep]) -> FleetRevision {
        let now: UInt64 = SigningClock.now
        let lines: [String] = steps.flatMap(\.lines)
        let surplus: Int = lines.count - FleetRevision.planLinesMax
        let rest: [String] = surplus > 0 ? ["and \(Console.count(surplus, "more line"))"] : []
        return FleetRevision(
            id: FleetRevision.hash([plan.id, mesh.origin, "\(now)"]), timeMs: now,
            author: ManagedMesh.author, origin: mesh.origin, file: plan.file,
            changeCount: steps.flatMap(\.subjects).count,
            plan: Array(lines.prefix(FleetRevision.planLinesMax)) + rest)
    }
}
