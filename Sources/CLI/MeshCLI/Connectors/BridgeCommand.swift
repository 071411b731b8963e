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
                        Console.warn("\(record.key) is not a record of meshbridge")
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

    struct Pause: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "pause", abstract: "Stop a connector from delivering until it is resumed.",
            discussion: """
                The pause survives restarts. The backlog stays in the mesh or the broker.

                Example:
                  meshctl bridge pause centre/orders
                """)

        @OptionGroup var name: ConnectorName
        @OptionGroup var sender: RequestSender

        func run() async throws {
            let status: ConnectorStatus = try await name.status(at: sender.location)
            try await sender.send(.pause, to: status, done: "is paused")
        }
    }

    struct Resume: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "resume", abstract: "Let a paused connector continue.",
            discussion: """
                This also ends a pause that the connector began after a run of refusals.

                Example:
                  meshctl bridge resume centre/orders
                """)

        @OptionGroup var name: ConnectorName
        @OptionGroup var sender: RequestSender

        func run() async throws {
            let status: ConnectorStatus = try await name.status(at: sender.location)
            try await sender.send(.resume, to: status, done: "has resumed")
        }
    }

    struct Skip: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "skip",
            abstract: "Turn the event that blocks a connector into a dead letter.",
            discussion: """
                The request applies only to the event in the connector's last report.

                Example:
                  meshctl bridge skip centre/orders
                """)

        @OptionGroup var name: ConnectorName
        @Argument(help: "Skip only if the blocking event has this id.") var id: String?
        @OptionGroup var sender: RequestSender

        func run() async throws {
            let status: ConnectorStatus = try await name.status(at: sender.location)
            guard let blocking = status.blocking, id == nil || id == blocking.id else {
                throw Failure("\(status.name) is not blocked by \(id ?? "an event")", code: 4)
            }
            try await sender.send(
                .skip, to: status, target: blocking.id, done: "is skipping \(blocking.label)")
        }
    }

    struct Acknowledge: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "acknowledge", abstract: "Clear a gap from a connector's status.",
            discussion: """
                This repairs nothing. A gap after the connector's last report stays.

                Example:
                  meshctl bridge acknowledge centre/orders
                """)

        @OptionGroup var name: ConnectorName
        @OptionGroup var sender: RequestSender

        func run() async throws {
            let status: ConnectorStatus = try await name.status(at: sender.location)
            guard let gap = status.gap else {
                return Console.line("\(status.name) has reported no gap")
            }
            try await sender.send(
                .acknowledge, to: status, target: gap.id, done: "has cleared: \(gap.summary)")
        }
    }

    struct Reload: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "reload",
            abstract: "Make a bridge read its configuration file and token again.",
            discussion: """
                Unchanged connectors keep running. After an error, the old settings stay.

                Example:
                  meshctl bridge reload centre
                """)

        @Argument(help: "The name of the bridge, without a connector.") var bridge: String
        @OptionGroup var sender: RequestSender

        func run() async throws {
            let all = try await sender.location.statuses().filter { $0.bridge == bridge }
            guard let latest = all.max(by: { $0.updatedMs < $1.updatedMs }) else {
                throw Failure(
                    "there is no bridge '\(bridge)'; see 'meshctl bridge status'", code: 4)
            }
            try await sender.send(.reload, to: latest, done: "has reloaded")
        }
    }

    struct DeadLetters: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "dead-letters", abstract: "List a connector's dead letters, or print one.",
            discussion: """
                Example:
                  meshctl bridge dead-letters centre/prices
                """)

        @OptionGroup var output: Output
        @OptionGroup var name: ConnectorName
        @Argument(help: "Print the event or message of this dead letter as JSON.") var id: String?
        @OptionGroup var location: Location

        func run() async throws {
            let keys = try await name.status(at: location).keys
            if let id { return try await printPayload(id, keys: keys) }
            try await output.repeating {
                let letters = try await location.deadLetters(keys)
                try output.list(letters, json: ["dead_letters": letters], name: \.id) {
                    output.table(
                        ["ID", "FAILED", "SUBJECT", "REASON"],
                        letters.map { [$0.id, Console.date($0.failedMs), $0.subject, $0.reason] })
                }
            }
        }

        private func printPayload(_ id: String, keys: ConnectorKeys) async throws {
            let letters = try await location.records(keys.deadLetters + id, as: DeadLetter.self)
            guard let letter = letters.first(where: { $0.id == id }) else {
                throw Failure("there is no dead letter '\(id)'", code: 4)
            }
            let client = try location.client()
            var json: [UInt8] = []
            for part in 0..<max(0, letter.parts) {
                let key = keys.payload(id, part: part)
                json += try await client.value(location.namespace, key, site: location.site).body
            }
            Console.write(json + [10])
        }
    }

    struct Selection: ParsableArguments {
        @OptionGroup var name: ConnectorName
        @Argument(help: "The ids of dead letters.") var ids: [String] = []
        @Flag(help: "Select all of the connector's dead letters.") var all = false
        @OptionGroup var location: Location

        func validate() throws {
            guard all == ids.isEmpty else { throw ValidationError("give either ids or --all") }
        }

        func request(_ action: DeadLetter.Request) async throws {
            let keys = try await name.status(at: location).keys
            let known = try await location.deadLetters(keys).map(\.id)
            if let unknown = Set(ids).subtracting(known).first {
                throw Failure("there is no dead letter '\(unknown)'", code: 4)
            }
            if action == .discard, all, !known.isEmpty {
                try Consent.require(["\(Console.count(known.count, "dead letter")) will be lost"])
            }
            // The connector starts with the first batch, so the batches must be in arrival order.
            let writes = (all ? known : known.filter(Set(ids).contains)).map {
                BatchWrite(op: "put", key: keys.requests + $0, text: action.rawValue)
            }
            let client = try location.client()
            for start in stride(from: 0, to: writes.count, by: 500) {
                _ = try await client.batch(
                    BatchRequest(
                        namespace: location.namespace, site: location.site,
                        writes: Array(writes[start...].prefix(500))))
            }
            Console.line("asked \(name.connector) to \(action) \(writes.count) of its dead letters")
            let statuses = try await location.records(keys.status, as: ConnectorStatus.self)
            let states = statuses.filter { $0.name == name.connector }.map(\.state)
            if states.allSatisfy({ $0 == .stopped || ($0 == .standby && action == .replay) }) {
                Console.report("\(name.connector) is not active; the request waits until it is")
            }
        }
    }

    struct Replay: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "replay", abstract: "Ask a connector to deliver dead letters again.",
            discussion: """
                The connector does so once it is running, in the order of arrival. A letter that \
                is refused again stays, with the new reason. So does a message whose record has \
                changed since.

                Example:
                  meshctl bridge replay centre/prices --all
                """)

        @OptionGroup var selection: Selection

        func run() async throws { try await selection.request(.replay) }
    }

    struct Discard: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "discard", abstract: "Ask a connector to delete dead letters.",
            discussion: """
                Example:
                  meshctl bridge discard centre/prices --all
                """)

        @OptionGroup var selection: Selection

        func run() async throws { try await selection.request(.discard) }
    }
}

extension BridgeCommand.Location {
    fileprivate func deadLetters(_ keys: ConnectorKeys) async throws -> [DeadLetter] {
        try await records(keys.deadLetters, as: DeadLetter.self).sorted { $0.arrived(before: $1) }
    }
}
