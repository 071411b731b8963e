// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient

/// Controls `meshbridge`, whose connectors exchange data with external systems. The commands read
/// its status records and write request records, both in a shared namespace.
struct BridgeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bridge",
        abstract: "Show and control connectors, and manage their dead letters.",
        subcommands: [
            Status.self, Pause.self, Resume.self, Skip.self, Acknowledge.self, Reload.self,
            DeadLetters.self, Replay.self, Discard.self,
        ])

    struct Location: ParsableArguments {
        @Option(help: "The namespace that holds the bridges' records.")
        var namespace = ConnectorKeys.defaultNamespace
        @Option(oneSite: "The site of the bridges.") var site: String?
        @OptionGroup var connection: Connection

        /// Bridges often run at the centre, so omitting their site deserves no warning.
        func client() throws -> NodeClient {
            let client: NodeClient = try connection.client()
            return site == nil ? client.quiet : client
        }

        func records<Value: Decodable>(_ prefix: String, as type: Value.Type) async throws
            -> [Value]
        {
            try await datedRecords(prefix, as: type).map { $0.value }
        }

        private func datedRecords<Value: Decodable>(_ prefix: String, as type: Value.Type)
            async throws -> [(value: Value, writtenMs: UInt64)]
        {
            var values: [(value: Value, writtenMs: UInt64)] = []
            try await client().forEachPage(of: namespace, prefix: prefix, site: site) {
                for record in $0 {
                    guard let value = try? MeshJSON.decode(type, from: record.body) else {
                        Console.report("! \(record.key) is not a record of meshbridge")
                        continue
                    }
                    values.append((value, record.writtenMs))
                }
            }
            return values
        }

        /// Returns all statuses, dated by the server's clock because the bridge's may be wrong.
        func statuses() async throws -> [ConnectorStatus] {
            try await datedRecords(ConnectorKeys.statusPrefix, as: ConnectorStatus.self).map {
                record in
                var status: ConnectorStatus = record.value
                status.updatedMs = record.writtenMs
                return status
            }
        }
    }

    struct ConnectorName: ParsableArguments {
        @Argument(help: "BRIDGE/CONNECTOR, as 'meshctl bridge status' shows it.")
        var connector: String

        func keys(at location: Location) async throws -> ConnectorKeys {
            try await status(at: location).keys
        }

        /// Fails for a connector that has never reported.
        func status(at location: Location) async throws -> ConnectorStatus {
            let all = try await location.statuses()
            guard let status = all.first(where: { $0.name == connector && $0.secondary != true })
            else {
                throw Failure(
                    "there is no connector '\(connector)'; see 'meshctl bridge status'", code: 4)
            }
            return status
        }
    }

    static var nowMs: UInt64 { UInt64(max(0, Date().timeIntervalSince1970 * 1000)) }
}
