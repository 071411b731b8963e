// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient

extension BridgeCommand {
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
            let keys = try await name.keys(at: location)
            if let id { return try await printPayload(id, keys: keys) }
            try await output.show {
                let letters = try await location.deadLetters(keys)
                try output.list(letters, json: ["dead_letters": letters], name: \.id) {
                    output.table(
                        ["ID", "FAILED", "SUBJECT", "REASON"],
                        letters.map { [$0.id, Console.date($0.failedMs), $0.subject, $0.reason] })
                }
                return .success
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
            let keys = try await name.keys(at: location)
            let known = try await location.deadLetters(keys).map(\.id)
            if let unknown = Set(ids).subtracting(known).first {
                throw Failure("there is no dead letter '\(unknown)'", code: 4)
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
