// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient

/// Reads and writes the records that `meshbridge` keeps in its namespace.
struct BridgeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bridge", abstract: "Show connectors, and manage their dead letters.",
        subcommands: [Status.self, DeadLetters.self, Replay.self, Discard.self])

    struct Location: ParsableArguments {
        @OptionGroup var connection: Connection
        @Option(help: "The namespace that holds the bridges' records.")
        var namespace = ConnectorKeys.defaultNamespace
        @Option(help: "The site of the bridges. Default: the server's own site.")
        var site: String?

        func records<Value: Decodable>(_ prefix: String, as type: Value.Type) async throws
            -> [Value]
        {
            var values: [Value] = []
            try await connection.client().forEachPage(of: namespace, prefix: prefix, site: site) {
                for record in $0 {
                    guard let value = try? MeshJSON.decode(type, from: record.body) else {
                        Console.complain("! \(record.key) is not a record of meshbridge")
                        continue
                    }
                    values.append(value)
                }
            }
            return values
        }
    }

    struct ConnectorName: ParsableArguments {
        @Argument(help: "BRIDGE/CONNECTOR, as 'meshctl bridge status' shows it.")
        var connector: String

        /// Fails for a connector that has never reported.
        func keys(at location: Location) async throws -> ConnectorKeys {
            let all = try await location.records(
                ConnectorKeys.statusPrefix, as: ConnectorStatus.self)
            guard let status = all.first(where: { $0.name == connector }) else {
                throw Failure(
                    "there is no connector '\(connector)'; see 'meshctl bridge status'", code: 4)
            }
            return ConnectorKeys(bridge: status.bridge, connector: status.connector)
        }
    }

    struct Status: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show the state and lag of each connector.",
            discussion: """
                A connector is stale if it has not reported for a minute. Exits with 2 if one is \
                stale, stopped or retrying, or has dead letters.
                """)

        @OptionGroup var location: Location
        @OptionGroup var output: Output

        func run() async throws {
            try await output.show {
                let all = try await location.records(
                    ConnectorKeys.statusPrefix, as: ConnectorStatus.self)
                switch output.output {
                case .json: try Console.json(["connectors": all])
                case .ndjson: for status in all { try Console.json(status) }
                case .name: for status in all { Console.line(status.name) }
                case .table, .wide:
                    Console.table(
                        [
                            "CONNECTOR", "DIRECTION", "TYPE", "STATE", "LAG", "LAG-TIME",
                            "DEAD-LETTERS", "UPDATED", "ERROR",
                        ], all.map(\.row), noHeaders: output.noHeaders)
                }
                return all.allSatisfy(\.isHealthy) ? .success : ExitCode(2)
            }
        }
    }
}

extension ConnectorStatus {
    private var ageMs: Double { Date().timeIntervalSince1970 * 1000 - Double(updatedMs) }
    private var isStale: Bool { state != .stopped && ageMs > Double(Self.staleAfterMs) }

    fileprivate var isHealthy: Bool {
        !isStale && [.running, .standby].contains(state) && deadLetters == 0
    }

    fileprivate var row: [String] {
        [
            name, direction.rawValue, type, isStale ? "stale" : state.rawValue, "\(lagEvents)",
            Console.age(lagSeconds), "\(deadLetters)", Console.age(ageMs / 1000), error ?? "-",
        ]
    }
}
