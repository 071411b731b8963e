// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshCore
import MeshReplication

/// Policies.
struct NamespaceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "namespace", abstract: "Create, list, retire and drop namespaces.",
        subcommands: [
            Create.self, ListAll.self, Show.self, Schema.self, Retire.self, NamespaceDrop.self,
        ],
        defaultSubcommand: ListAll.self)

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Create a namespace or change its policy.",
            discussion: """
                Signs the policy and sends it to a central server. With --change, new writes follow the \
                new policy. The audience and the merge kind can change only while the namespace has no \
                records. A stolen server can still write under the old policy; if that matters, create a \
                namespace with a new name.

                Example:
                  meshctl namespace create orders --audience site --writers site --merge log --keys ./keys
                """)

        @OptionGroup var connection: Connection
        @Argument(help: "The name, made of a-z, 0-9, _ and -.") var name: String
        @Option(help: "Which servers store it: all, site or group:NAME.") var audience: String
        @Option(help: "Which servers may write: central, site or any.") var writers: String
        @Option(help: "How concurrent writes merge: register, log, counter or fields.") var merge:
            String
        @Option(
            help:
                "The default acknowledgement level: local, site:K or central."
        ) var ack = "local"
        @Option(
            help:
                "How long to keep log entries, or tombstones: a period such as 400d, 12h, 30m or 5s, or 'forever'. Default: unchanged, or forever for a new namespace."
        ) var retain: String?
        @OptionGroup var keys: KeysOption
        @Flag(help: "Replace the policy of an existing namespace.") var change = false

        func validate() throws {
            _ = try policy()
            _ = try level()
            _ = try retention()
        }

        private func retention() throws -> Retention? {
            guard let retain else { return nil }
            if retain == "forever" { return .forever }
            guard let period = RetentionPeriod(retain) else {
                throw ValidationError(
                    "--retain must be 'forever' or 1s to 49710d, with the unit d, h, m or s, not '\(retain)'"
                )
            }
            guard merge != MergeKind.counter.name else {
                throw ValidationError(
                    "--retain does not apply to counters, which have no old records")
            }
            return .period(period)
        }

        private func level() throws -> AckLevel {
            guard let level = AckLevel(name: ack) else {
                throw ValidationError(
                    "--ack must be local, central, or site:1 to site:16, not '\(ack)'")
            }
            return level
        }

        private func policy() throws -> NamespacePolicy {
            guard Name.isValidNamespace(name), !name.hasPrefix("_") else {
                throw ValidationError("'\(name)' is not a valid namespace name: use a-z 0-9 _ -")
            }
            guard let audience = NamespacePolicy.AudienceRule(name: audience) else {
                throw ValidationError(
                    "--audience must be all, site or group:NAME, not '\(audience)'")
            }
            guard let writers = NamespacePolicy.Writers(name: writers) else {
                throw ValidationError("--writers must be central, site or any, not '\(writers)'")
            }
            guard let merge = MergeKind(name: merge) else {
                throw ValidationError(
                    "--merge must be register, log, counter or fields, not '\(merge)'")
            }
            return NamespacePolicy(audience: audience, writers: writers, merge: merge)
        }

        func run() async throws {
            let policy = try policy()
            let client = try connection.client()
            let all = try await client.namespaces().namespaces
            let known = all.first { $0.name == name && $0.current == true }
            let retention = try retention() ?? known?.retention ?? .forever
            if let known {
                guard known.retention != .dropped else {
                    throw Failure("'\(name)' was dropped; use another name")
                }
                let same = (known.audience, known.writers, known.merge, known.ack ?? "local")
                if same == (audience, writers, merge, ack), retention == known.retention {
                    return Console.complain("'\(name)' already has this policy; nothing was signed")
                }
                guard change else {
                    throw Failure(
                        "'\(name)' already has a different policy: audience \(known.audience), writers \(known.writers), merge \(known.merge), ack \(known.ack ?? "local"), retain \(known.retain ?? "forever"); use --change to replace it"
                    )
                }
            }
            let document = try keys.folder(for: connection).define(
                name, policy, acknowledged: try level(), retention: retention)
            _ = try await client.define(name, document.encoded)
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List the namespaces.",
            discussion: "With -o wide, it also lists the policies that were replaced.")

        @OptionGroup var connection: Connection
        @OptionGroup var output: Output

        func run() async throws {
            let client = try connection.client()
            try await output.show {
                try NamespaceCommand.show(try await client.namespaces(), output)
                return .success
            }
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show the policy of one namespace.")

        @OptionGroup var connection: Connection
        @OptionGroup var output: Output
        @Argument(help: "The namespace.") var name: String

        func run() async throws {
            var view = try await connection.client().namespaces()
            view.namespaces.removeAll { $0.name != name }
            guard !view.namespaces.isEmpty else {
                throw Failure(
                    "unknown namespace '\(name)'; list them with 'meshctl namespace list'", code: 4)
            }
            try NamespaceCommand.show(view, output)
        }
    }

    static func show(_ view: NamespacesView, _ output: Output) throws {
        let current = view.namespaces.filter { $0.current != false }
        let header = ["NAMESPACE", "AUDIENCE", "WRITERS", "MERGE", "ACK"]
        func row(_ policy: NamespaceView) -> [String] {
            [policy.name, policy.audience, policy.writers, policy.merge, policy.ack ?? "local"]
        }
        func retain(_ policy: NamespaceView) -> String {
            policy.dropped == true ? "dropped" : policy.retain ?? "forever"
        }
        switch output.output {
        case .json: try Console.json(view)
        case .ndjson: for namespace in view.namespaces { try Console.json(namespace) }
        case .name: for namespace in current { Console.line(namespace.name) }
        case .table:
            let rows = current.map { row($0) + [retain($0)] }
            Console.table(header + ["RETAIN"], rows, noHeaders: output.noHeaders)
        case .wide:
            let rows = view.namespaces.map {
                row($0) + [$0.current == false ? "replaced" : "current", retain($0)]
            }
            Console.table(header + ["POLICY", "RETAIN"], rows, noHeaders: output.noHeaders)
        }
        for policy in current {
            if let obstacle = policy.obstacle { Console.complain("\(policy.name): \(obstacle)") }
        }
    }
}
