// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

/// A command that sends a request to one connector.
protocol ConnectorRequestCommand: AsyncParsableCommand {
    var sender: BridgeCommand.RequestSender { get }
    var name: BridgeCommand.ConnectorName { get }

    /// - Parameter status: the last report of a connector that accepts requests.
    func run(on status: ConnectorStatus) async throws
}

extension ConnectorRequestCommand {
    func run() async throws {
        let status: ConnectorStatus = try await name.status(at: sender.location)
        try status.requireRequestSupport()
        try await run(on: status)
    }
}

extension BridgeCommand {
    struct Pause: ConnectorRequestCommand {
        static let configuration = CommandConfiguration(
            commandName: "pause", abstract: "Stop a connector from delivering until it is resumed.",
            discussion: """
                The pause survives restarts. The backlog stays in the mesh or the broker.

                Example:
                  meshctl bridge pause centre/orders
                """)

        @OptionGroup var name: ConnectorName
        @OptionGroup var sender: RequestSender

        func run(on status: ConnectorStatus) async throws {
            try await sender.send(.pause, to: status, done: "is paused")
        }
    }

    struct Resume: ConnectorRequestCommand {
        static let configuration = CommandConfiguration(
            commandName: "resume", abstract: "Let a paused connector continue.",
            discussion: """
                This also ends a pause that the connector began after a run of refusals.

                Example:
                  meshctl bridge resume centre/orders
                """)

        @OptionGroup var name: ConnectorName
        @OptionGroup var sender: RequestSender

        func run(on status: ConnectorStatus) async throws {
            try await sender.send(.resume, to: status, done: "has resumed")
        }
    }

    struct Skip: ConnectorRequestCommand {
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

        func run(on status: ConnectorStatus) async throws {
            guard let blocking = status.blocking, id == nil || id == blocking.id else {
                throw Failure("\(status.name) is not blocked by \(id ?? "an event")", code: 4)
            }
            try await sender.send(
                .skip, to: status, target: blocking.id, done: "is skipping \(blocking.label)")
        }
    }

    struct Acknowledge: ConnectorRequestCommand {
        static let configuration = CommandConfiguration(
            commandName: "acknowledge", abstract: "Clear a gap from a connector's status.",
            discussion: """
                This repairs nothing. A gap after the connector's last report stays.

                Example:
                  meshctl bridge acknowledge centre/orders
                """)

        @OptionGroup var name: ConnectorName
        @OptionGroup var sender: RequestSender

        func run(on status: ConnectorStatus) async throws {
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
}
