// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshCore
import MeshReplication

struct NamespaceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "namespace", abstract: "Create, change, list, retire and drop namespaces.",
        subcommands: [
            Create.self, NamespaceSet.self, ListAll.self, Show.self, Schema.self, Retire.self,
            NamespaceDrop.self,
        ],
        defaultSubcommand: ListAll.self)

    struct Create: KeyedCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Create a namespace.",
            discussion: """
                Signs the policy and sends it to a central server. A new namespace needs --audience, \
                --writers and --merge. With --change, an existing one is changed as by 'meshctl \
                namespace set': an omitted option keeps its value.

                Example:
                  meshctl namespace create orders --audience site --writers site --merge log --keys ./keys
                """)

        @Argument(help: "The name, made of a-z, 0-9, _ and -.") var name: String
        @OptionGroup var options: PolicyOptions
        @OptionGroup var keys: KeysOption
        @Flag(help: "Change the namespace if it exists.") var change = false
        @OptionGroup var confirmation: PolicyConfirmation
        @OptionGroup var connection: Connection

        var keyUse: KeyUse? { confirmation.dryRun ? nil : .policy(namespace: name) }

        func validate() throws {
            try NamespaceCommand.check(name: name)
            if !change { _ = try options.initialSettings() }
        }

        func run() async throws {
            let editor = try PolicyEditor(
                name, at: connection, keys: keys, confirmation: confirmation)
            guard let old = try await editor.current() else {
                return try await editor.create(try options.initialSettings())
            }
            let new: PolicySettings = try options.applied(to: old.settings)
            guard change || new == old.settings else {
                throw Failure(
                    "'\(name)' already has a different policy: \(old.settings.summary); use --change or 'meshctl namespace set' to change it"
                )
            }
            try await editor.change(old, by: options)
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List the namespaces.",
            discussion: """
                The table shows each namespace's estimated size and growth. With -o wide, it also \
                lists the policies that were replaced.
                """)

        @OptionGroup var output: Output
        @OptionGroup var connection: Connection

        func run() async throws {
            let client = try connection.client()
            try await output.repeating {
                let view: NamespacesView = try await client.namespaces()
                var sizes: [String: NamespaceSizes] = [:]
                for name in Set(view.namespaces.map(\.name)) where output.isTable {
                    sizes[name] = try await NamespaceSizes(of: name, client)
                }
                try NamespaceCommand.show(view, sizes: sizes, output)
            }
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show", abstract: "Show a namespace's policy, and its size by site.")

        @OptionGroup var output: Output
        @Argument(help: "The namespace.") var name: String
        @OptionGroup var connection: Connection

        func run() async throws { try await output.repeating(show) }

        private func show() async throws {
            let client = try connection.client()
            var view = try await client.namespaces()
            view.namespaces.removeAll { $0.name != name }
            guard !view.namespaces.isEmpty else {
                throw Failure(
                    "unknown namespace '\(name)'; list them with 'meshctl namespace list'", code: 4)
            }
            guard output.isTable || output.output == .json else {
                return try NamespaceCommand.show(view, sizes: [:], output)
            }
            let sizes = try await NamespaceSizes(of: name, client)
            view.scopes = sizes.scopes
            view.missing = sizes.missing
            try NamespaceCommand.show(view, sizes: [name: sizes], output)
            sizes.showDetails(output)
        }
    }

    static func check(name: String) throws {
        guard Name.isValidNamespace(name), !name.hasPrefix("_") else {
            throw ValidationError(
                "'\(name)' is not a valid namespace name: use up to 63 of a-z 0-9 _ -")
        }
    }

    static func show(
        _ view: NamespacesView, sizes: [String: NamespaceSizes], _ output: Output
    ) throws {
        let current = view.namespaces.filter { $0.current != false }
        let header = ["NAMESPACE", "AUDIENCE", "WRITERS", "MERGE", "ACK"]
        try output.list(view.namespaces, json: view, names: current.map(\.name)) {
            let isWide: Bool = output.output == .wide
            let rows: [[String]] = (isWide ? view.namespaces : current).map { policy in
                var cells: [String] = [policy.name, policy.audience, policy.writers, policy.merge]
                cells.append(policy.ack ?? "local")
                if isWide { cells.append(policy.current == false ? "replaced" : "current") }
                cells.append(policy.dropped == true ? "dropped" : policy.retain ?? "forever")
                return cells + (sizes[policy.name]?.totals ?? [])
            }
            let policyHeader: [String] = isWide ? ["POLICY", "RETAIN"] : ["RETAIN"]
            let sizeHeader: [String] = sizes.isEmpty ? [] : NamespaceSizes.header
            output.table(header + policyHeader + sizeHeader, rows, optional: ["ACK", "WRITERS"])
        }
        for policy in current {
            if let obstacle = policy.obstacle { Console.report("\(policy.name): \(obstacle)") }
            guard let rate = policy.unlimitedBytesPerDay else { continue }
            Console.report(
                "\(policy.name): grows without a limit, by \(Console.size(rate)) a day on this server; to end that, run: meshctl namespace set \(policy.name) --retain PERIOD --dry-run"
            )
        }
    }
}
