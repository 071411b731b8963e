// SPDX-License-Identifier: Apache-2.0

import MeshClient
import MeshCore
import Synchronization

/// Lists a namespace's non-empty scopes (its parts for each site or group), across all shards.
struct NamespaceScopes {
    let scopes: [Scope]
    /// The live records in those scopes, including tombstones.
    let records: UInt64
    /// Why the scopes of some sites are not known; nil if all are.
    let gap: String?
    private let entries: [ScopesView.Entry]

    var sites: [String] { scopes.compactMap(\.siteName).sorted() }

    /// Lists the scopes of all shards, or fails before the command has done anything.
    static func all(of namespace: String, _ client: NodeClient) async throws -> NamespaceScopes {
        let found = try await NamespaceScopes(reachableOf: namespace, client)
        if let gap = found.gap {
            throw Failure("cannot reach all records of '\(namespace)': \(gap)", code: 69)
        }
        return found
    }

    init(reachableOf namespace: String, _ client: NodeClient) async throws {
        var entries: [ScopesView.Entry]
        var gap: String?
        do {
            let view: ScopesView = try await client.quiet.scopes(of: namespace)
            if let stale = view.stale { client.onWarning?(stale.message) }
            entries = view.scopes
            gap = view.missing?.map(\.message).joined(separator: "; ")
        } catch let problem as Problem
            where problem.code == ErrorCode.notFound.rawValue && client.partition == nil
        {
            // An older server lacks that route, so take the scopes from its digests.
            entries = try await client.digest().digests
                .filter { $0.records > 0 && Scope($0.scope)?.namespace == namespace }
                .map { ScopesView.Entry(scope: $0.scope, records: $0.records) }
            gap =
                try await Self.isSharded(namespace, at: client)
                ? "the server's release lists only its own partition's; upgrade it" : nil
        }
        (self.gap, self.entries) = (gap, entries)
        scopes = entries.compactMap { Scope($0.scope) }
        records = Console.saturatingSum(entries.map { UInt64(clamping: $0.records) })
    }

    func recordCount(where isIncluded: (Scope) -> Bool) -> Int {
        let included: [ScopesView.Entry] = entries.filter {
            Scope($0.scope).map(isIncluded) ?? false
        }
        return Int(clamping: Console.saturatingSum(included.map { UInt64(clamping: $0.records) }))
    }

    /// Whether other shards hold part of the namespace. A server of version 0.2.0 marks a list of
    /// conflicts as partial, but not its digests. So this requests the conflicts, which need no
    /// further permission, and looks only at that mark.
    private static func isSharded(_ namespace: String, at client: NodeClient) async throws -> Bool {
        let mark = Mark()
        var client: NodeClient = client.quiet
        client.onPartial = { _ in mark.isSet.store(true, ordering: .relaxed) }
        _ = try await client.conflicts(namespace)
        return mark.isSet.load(ordering: .relaxed)
    }

    private final class Mark: Sendable {
        let isSet: Atomic<Bool> = Atomic(false)
    }
}

extension NodeClient {
    /// The namespace's policy in force; nil if these credentials show none.
    func policyView(of namespace: String) async throws -> NamespaceView? {
        let policies = try await namespaces().namespaces.filter { $0.name == namespace }
        return policies.first { $0.current == true } ?? policies.first
    }
}
