// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshCore
import MeshReplication

extension NamespaceCommand {
    /// Ends a namespace that no app uses any more.
    struct Retire: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Make a namespace read-only, and optionally delete its records.",
            discussion: """
                Signs a policy that forbids all writes. Existing records stay readable. With \
                --delete, they are first deleted from every scope that the connected server holds, \
                so run this against a central server. For log entries and counters, see 'namespace drop'.

                Offline servers accept writes until they receive the policy, and those writes are \
                kept. 'meshctl namespace create --change' makes the namespace writable again. Its \
                name cannot be reused for another namespace.
                """)

        @OptionGroup var connection: Connection
        @Argument(help: "The namespace.") var name: String
        @OptionGroup var keys: KeysOption
        @Flag(help: "Delete all its records first.") var delete = false
        @Option(help: "Confirm without a prompt by repeating the namespace's name.")
        var confirm: String?

        func run() async throws {
            let client = try connection.client()
            guard
                let known = try await client.namespaces().namespaces.first(where: {
                    $0.name == name && $0.current == true
                }), let audience = NamespacePolicy.AudienceRule(name: known.audience),
                let merge = MergeKind(name: known.merge)
            else {
                throw Failure("unknown namespace '\(name)' (run: meshctl namespace list)", code: 4)
            }
            if known.writers == NamespacePolicy.Writers.nobody.name {
                return Console.complain("'\(name)' is already retired")
            }
            guard !delete || merge == .register || merge == .fields else {
                throw Failure(
                    "'\(name)' is a \(known.merge) namespace, whose records cannot be deleted; retire it without --delete, or use 'meshctl namespace drop'"
                )
            }
            // A key that is missing is missed before anything is deleted.
            let policy = NamespacePolicy(audience: audience, writers: .nobody, merge: merge)
            let document = try keys.folder(for: connection).define(
                name, policy, acknowledged: .local, retention: known.retention)
            try Console.demand(
                name, given: confirm, to: delete ? "delete all its records" : "retire it")
            if delete {
                let scopes = try await client.digest().digests.compactMap { Scope($0.scope) }
                var count = 0
                for scope in scopes where scope.namespace == name {
                    guard case .site(let site) = scope.audience else {
                        count += try await empty(client, nil)
                        continue
                    }
                    count += try await empty(client, site)
                }
                Console.complain("records deleted from '\(name)': \(count)")
            }
            _ = try await client.define(name, document.encoded)
            Console.complain("'\(name)' is retired and no longer accepts writes")
        }

        /// - Returns: how many keys were deleted.
        private func empty(_ client: NodeClient, _ site: String?) async throws -> Int {
            var count = 0
            while true {
                let page = try await client.list(name, site: site)
                if page.records.isEmpty { return count }
                let writes = page.records.map { BatchWrite(op: "delete", key: $0.key) }
                _ = try await client.batch(
                    BatchRequest(namespace: name, site: site, writes: writes))
                count += writes.count
            }
        }
    }
}
