// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshTrust

struct FleetApply: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "apply", abstract: "Make the mesh match a fleet file.",
        discussion: """
            Checks the whole file, prints the plan and carries it out. It asks for confirmation \
            only if the plan has a warning or removes something. After an interruption, run it again.

            For a new mesh, run it once without a server to get the tickets, and again with \
            --context once the central server has joined.

            Example:
              meshctl fleet apply fleet.yaml
            """)

    @OptionGroup var input: FleetFileArgument
    @Flag(help: "Also remove what the file does not list.") var prune: Bool = false
    @Option(help: "The directory for the folders tickets and tokens.", completion: .directory)
    var out: String = "."
    @Option(repeating: "the mesh's name") var consent: Consent
    @OptionGroup var keys: KeysOption
    @OptionGroup var connection: Connection

    func run() async throws {
        let (plan, mesh): (FleetPlan, ManagedMesh) = try await input.plan {
            try await ManagedMesh(
                try keys.folder(for: connection), at: connection, for: .tickets, out: out,
                prunes: prune)
        }
        plan.show()
        let steps: [FleetStep] = prune ? plan.steps : plan.updates
        if consent.isGiven
            || steps.contains(where: { $0.action == .remove || !$0.warnings.isEmpty })
        {
            try consent.require(try mesh.keys.root().name, to: "apply this plan")
        }
        do { try await mesh.perform(steps) } catch {
            Console.report("the plan was not completed; run the command again to apply the rest")
            throw error
        }
        var declared = try DeclaredSites(in: mesh.keys, merging: mesh.state)
        try declared.record(plan.sites, in: mesh.keys)
        Console.report(
            steps.isEmpty ? "nothing was changed" : "applied \(Self.count(steps, "change"))")
        if !prune, !plan.removals.isEmpty {
            Console.report(
                "skipped \(Self.count(plan.removals, "removal")), marked '-'; to remove, add --prune"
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
        }
    }

    private static func count(_ steps: [FleetStep], _ noun: String) -> String {
        Console.count(steps.reduce(0) { $0 + $1.subjects.count }, noun)
    }
}
