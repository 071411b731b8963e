// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshReplication

struct NamespaceDrop: KeyedCommand {
    static let configuration = CommandConfiguration(
        commandName: "drop", abstract: "Remove all records of a namespace from every server.",
        discussion: """
            Signs a final policy that forbids writes. The centre then has every server remove the \
            records that have reached it. Writes that an offline site delivers later stay readable \
            for 30 days. This cannot be undone, and the name cannot be used again.

            Example:
              meshctl namespace drop loyalty-2024 --keys ./keys
            """)

    @Argument(help: "The namespace.") var name: String
    @OptionGroup var keys: KeysOption
    @Option(repeating: "the namespace's name") var consent: Consent
    @OptionGroup var connection: Connection

    var keyUse: KeyUse? { .policy(namespace: name) }

    func run() async throws {
        let client = try connection.client()
        let all = try await client.namespaces().namespaces
        guard let known = all.first(where: { $0.name == name && $0.current == true }),
            let audience = NamespacePolicy.AudienceRule(name: known.audience),
            let merge = MergeKind(name: known.merge)
        else {
            throw Failure("unknown namespace '\(name)' (run: meshctl namespace list)", code: 4)
        }
        if known.dropped == true { return Console.report("'\(name)' is already dropped") }
        let policy = NamespacePolicy(audience: audience, writers: .nobody, merge: merge)
        // A drop is final and keeps no option, so it replaces every earlier policy.
        let document = try keys.folder(for: connection).signPolicy(
            name, policy, acknowledged: .local, retention: .dropped, replacing: nil)
        Console.report(try await preview(client))
        try consent.require(["every server will remove all records of '\(name)'"], naming: name)
        _ = try await client.define(name, document.encoded)
        Console.report(
            "'\(name)' is dropped; 'meshctl namespace list' reports any delay in removing its records"
        )
    }

    /// Counts the records. A shard that is down only makes the count incomplete, because it
    /// receives the policy later.
    private func preview(_ client: NodeClient) async throws -> String {
        let found: NamespaceScopes
        do { found = try await NamespaceScopes(reachableOf: name, client) } catch let problem
            as Problem
        {
            return "the records of '\(name)' were not counted: \(problem.detail)"
        }
        return found.gap.map {
            "records and tombstones of '\(name)': at least \(found.records); \($0)"
        }
            ?? "records and tombstones of '\(name)': \(found.records)"
    }
}
