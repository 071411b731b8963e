// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Discovery: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "discovery", abstract: "Show how this server finds its peers.",
        discussion: """
            Lists the multicast beacons on each interface and every address that is dialled. Lines \
            that start with ! are problems; the exit code is then 2.

            Example:
              meshctl discovery
            """)

    @OptionGroup var output: Output
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try connection.client()
        try await output.show {
            try Self.show(try await client.discovery(), output)
        }
    }

    static func show(_ view: DiscoveryView, _ output: Output) throws -> ExitCode {
        try output.document(view, names: view.addresses.map(\.address)) {
            table(view, output)
        }
        return view.causes.isEmpty ? .success : ExitCode(2)
    }

    private static func table(_ view: DiscoveryView, _ output: Output) {
        let interfaces = view.interfaces.map { entry in
            [
                entry.name, entry.address, "\(entry.sent)", "\(entry.own)", "\(entry.heard)",
                Console.age(entry.heardSeconds),
            ]
        }
        output.table(
            ["INTERFACE", "ADDRESS", "SENT", "LOOPED-BACK", "RECEIVED", "LAST-RECEIVED"],
            interfaces)
        if !view.addresses.isEmpty {
            Console.line()
            let rows = view.addresses.map { entry in
                [
                    entry.rung.rawValue, entry.address, entry.node ?? "-", "\(entry.dials)",
                    "\(entry.failures)",
                    entry.error ?? "-",
                ]
            }
            output.table(
                ["SOURCE", "ADDRESS", "NODE", "ATTEMPTS", "FAILURES", "ERROR"], rows,
                optional: ["ATTEMPTS"])
        }
        Console.problems(view.causes, issues: view.issues)
    }
}
