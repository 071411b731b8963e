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
            abstract: "Ends a namespace: nobody writes there any more.",
            discussion: """
                Signs a policy under which no server takes a write. What is there can be read as before; with --delete it is
                deleted first, in all scopes that the server that is asked holds: ask the centre. Entries of a log and counters
                cannot be deleted. Servers that are cut off take writes until they hear of it, and these stay. 'namespace create
                --change' opens it again. A name is never free for another use.
                """)

        @OptionGroup var connection: Connection
        @Argument(help: "The namespace.") var name: String
        @OptionGroup var keys: KeysOption
        @Flag(help: "Delete all its records first.") var delete = false
        @Option(help: "The namespace's name once more, instead of typing it when asked.")
        var confirm: String?

        func run() async throws {
            let client = try connection.client()
            guard
                let known = try await client.namespaces().namespaces.first(where: {
                    $0.name == name && $0.current == true
                }), let audience = NamespacePolicy.AudienceRule(name: known.audience),
                let merge = MergeKind(name: known.merge)
            else { throw Failure("no namespace '\(name)' is known here", code: 4) }
            if known.writers == NamespacePolicy.Writers.nobody.name {
                return Console.complain("'\(name)' is retired already")
            }
            guard !delete || merge == .register || merge == .fields else {
                throw Failure(
                    "'\(name)' is a \(known.merge): what it holds cannot be deleted; retire it without --delete"
                )
            }
            // A key that is missing is missed before anything is deleted.
            let policy = NamespacePolicy(audience: audience, writers: .nobody, merge: merge)
            let document = try keys.folder(for: connection).define(
                name, policy, acknowledged: .local)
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
                Console.complain("\(count) records of '\(name)' are deleted")
            }
            _ = try await client.define(name, document.encoded)
            Console.complain("'\(name)' is retired: nobody writes there any more")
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
