// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

struct FleetDiff: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "diff", abstract: "Show how the mesh differs from a fleet file.",
        discussion: """
            Marks what 'meshctl fleet apply' would add (+), change (~), remove (-) and risk (!), \
            and prints the plan's ID for 'apply --confirm'. Exits with 2 if the plan has a step. \
            Differences that no step can change are named on standard error, and do not affect \
            the exit code.
            """)

    @OptionGroup var input: FleetFileArgument
    @OptionGroup var output: Output
    @OptionGroup var keys: KeysOption
    @OptionGroup var connection: Connection

    func run() async throws {
        try await output.show {
            let (plan, _): (FleetPlan, ManagedMesh) = try await input.plan {
                try await ManagedMesh(
                    try keys.unlockedFolder(for: connection), at: connection, out: input.out)
            }
            let report: FleetPlan.Report = plan.report
            try output.list(report.differences, json: report, name: \.subject, table: plan.show)
            if output.isTable, !plan.steps.isEmpty { Console.report("this is \(plan.id)") }
            return report.differences.isEmpty ? .success : ExitCode(2)
        }
    }
}
