// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Fills an empty store from a schema 4 database, in dependency order.
struct StoreImport {
    /// Namespaces to skip: servers rewrite their status at startup, and revocations have a table.
    private static let omitted = [ContentSpecification.statusNamespace, Revocation.namespace]

    let source: LegacyDatabase
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let keys: Schema4Migration.Keys

    func run() async throws -> Schema4Migration.Report {
        var report = Schema4Migration.Report()
        let servers = try source.certificates() + [store.identity.certificate]
        let translation = Translation(servers: servers, keys: keys)
        for server in servers { try store.certificates.add(server) }
        for kind in [LocalStateKind.address, .departure] {
            for (node, value) in try source.hints(from: kind.rawValue) {
                try store.localState.put(kind, node, value: value)
            }
        }
        // Copy the tokens first: if this server is among the revoked, it cannot write afterwards.
        try await copyTokens(&report)
        let revocations = try await copyRevocations(translation, &report)
        var scopes = try source.recordCounts()
        // Move the policies to the front, because the other scopes are validated against them.
        _ = scopes.partition { $0.name != NamespacePolicy.scope.description }
        for (name, total) in scopes {
            var copied = 0
            if let scope = Scope(name),
                let policy = try store.policies.current(of: scope.namespace),
                policy.has(scope)
            {
                if Self.omitted.contains(scope.namespace) { continue }
                copied = try await ScopeImport(
                    scope: scope, policy: policy, source: source, translation: translation,
                    revocations: revocations, writer: writer
                ).run()
            }
            report.records += copied
            guard copied < total else { continue }
            report.invalid.append(
                "\(name): \(total - copied) of \(total) records are corrupt, or their policy or a writer's certificate is missing"
            )
        }
        report.tickets = try store.certificates.all().map(\.ticket)
        return report
    }

    private func copyTokens(_ report: inout Schema4Migration.Report) async throws {
        let scope = Scope(namespace: AppToken.namespace, audience: .site(store.site))
        for (name, token) in try source.tokens() {
            guard let token else {
                report.invalid.append(
                    "token '\(name)' is corrupt or has more than \(AppToken.grantsMax) grants")
                continue
            }
            let write = Write(
                .put, try RecordKey(token.key), contentType: AppToken.contentType,
                body: token.encoded)
            _ = try await writer.write(WriteRequest(scope: scope, writes: [write]))
            report.tokens += 1
        }
    }

    private func copyRevocations(
        _ translation: Translation, _ report: inout Schema4Migration.Report
    ) async throws -> [LegacyRevocation] {
        let stored = try source.revocations()
        let valid = stored.compactMap { try? LegacyRevocation(decoding: $0, root: keys.root) }
        if valid.count < stored.count { report.invalid.append("a revocation is corrupt") }
        for revocation in valid.flatMap(translation.revocations) {
            let _: Bool = try await withCheckedThrowingContinuation { continuation in
                writer.revocations.add(revocation) { continuation.resume(with: $0) }
            }
        }
        report.revocations = valid.count
        return valid
    }
}
