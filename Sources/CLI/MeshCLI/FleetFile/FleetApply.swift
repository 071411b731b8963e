// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshTrust

struct FleetApply: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "apply", abstract: "Make the mesh match a fleet file.",
        discussion: """
            Checks the whole file, prints the plan and carries it out. After an interruption, run \
            it again. What an earlier file declared and this one omits is removed.

            A plan with risks, which it marks with !, needs consent: an answer at a terminal, \
            --yes, or --confirm with the plan's ID from 'meshctl fleet diff'.

            For a new mesh, run it once without a server to get the tickets, and again with \
            --context once the central server has joined.

            Example:
              meshctl fleet apply fleet.yaml
            """)

    @OptionGroup var input: FleetFileArgument
    @Option(repeating: "the plan's ID or the mesh's name") var consent: Consent
    @OptionGroup var keys: KeysOption
    @OptionGroup var connection: Connection

    private var namesPlan: Bool { consent.name?.hasPrefix(FleetPlan.idPrefix) == true }

    func run() async throws {
        // Scripts rely on the mesh's name alone removing nothing.
        let removes: Bool = input.prune || namesPlan || consent.name == nil || Consent.isGiven
        let (plan, mesh): (FleetPlan, ManagedMesh) = try await input.plan {
            try await ManagedMesh(
                try keys.folder(for: connection), at: connection, for: .tickets, out: input.out,
                prunes: removes)
        }
        plan.show()
        let steps: [FleetStep] = plan.steps.filter { removes || !$0.isGuardedRemoval }
        try confirm(steps, of: plan, in: mesh)
        do { try await RevisionRecorder(mesh: mesh, plan: plan).perform(steps) } catch {
            Console.report("the plan was not completed; run the command again to apply the rest")
            throw error
        }
        var declared = try DeclaredSites(in: mesh.keys, merging: mesh.state)
        try declared.record(plan.sites, in: mesh.keys)
        Console.report(
            steps.isEmpty ? "nothing was changed" : "applied \(Self.count(steps, "change"))")
        let skipped: [FleetStep] = plan.steps.filter { !removes && $0.isGuardedRemoval }
        if !skipped.isEmpty {
            Console.warn(
                "skipped \(Self.count(skipped, "removal")), so the mesh differs from the file; give --yes, or --confirm with the ID that 'meshctl fleet diff' prints"
            )
        }
        if mesh.client == nil {
            Console.report(
                """
                next, run 'meshctl join TICKET' on each host, with --upgrades to upgrade it from here.
                Once the central server is up, run:
                meshctl context add hq --ssh HOST
                meshctl fleet apply \(input.file) --context hq
                """)
        } else if !mesh.unresolved.isEmpty {
            Console.warn("the mesh may still differ from the file; see the warnings above")
        }
    }

    private func confirm(_ steps: [FleetStep], of plan: FleetPlan, in mesh: ManagedMesh) throws {
        if namesPlan {
            guard consent.name != plan.id else { return }
            throw Failure(
                "this is not the confirmed plan, because the file or the mesh has changed; nothing was done (run: meshctl fleet diff)"
            )
        }
        if !steps.isEmpty, let last = mesh.memory.revisions.last {
            Console.report("last applied by \(last.author), \(Console.date(last.timeMs))")
        }
        let name: String = try mesh.keys.root().name
        if consent.name ?? name != name {
            Console.report(
                "--confirm takes the mesh's name, or the whole ID that 'meshctl fleet diff' prints, such as plan:3f9c0a71b2de"
            )
        }
        let count: Int = steps.flatMap(\.risks).count
        let summary: String = "the plan has \(Console.count(count, "risk")), marked with !"
        try consent.require(count == 0 ? [] : [summary], naming: name)
    }

    private static func count(_ steps: [FleetStep], _ noun: String) -> String {
        Console.count(steps.reduce(0) { $0 + $1.subjects.count }, noun)
    }
}
