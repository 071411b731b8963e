// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshCore
internal import MeshIndex
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Lists, defines and exports namespaces. The methods read the database, so call them on the
/// store's reader threads.
package struct Namespaces: Sendable {
    package typealias LineWriter = ([UInt8]) async throws -> Void

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let shards: ShardService
    let growth: GrowthMonitor
    /// Makes the check of a policy's predecessors and its write one step.
    private let submissions: AsyncSemaphore = AsyncSemaphore(permits: 1)

    package func list(as access: Access) throws -> NamespacesView {
        let seesAll: Bool = access.mayRead(NamespacePolicy.meshNamespace)
        let policies: [KnownPolicy] = try store.policies.all()
            .filter { seesAll || access.mayReadPart(of: $0.namespace) }
        let unlimited: [String: Int] = growth.unlimitedGrowth(under: policies)
        return NamespacesView(
            namespaces: try policies.map {
                var view = view($0.namespace, $0.policy)
                (view.id, view.current) = ($0.id.description, $0.isCurrent)
                view.ack = $0.document.ackLevel.name
                view.document = Hex.encode($0.document.encoded)
                view.retain = $0.document.retention.period?.description
                view.retainExpired = $0.document.retention.expiredKeysPeriod?.description
                view.dropped = $0.document.retention == .dropped ? true : nil
                if $0.isCurrent, access.mayRead($0.namespace) {
                    view.unlimitedBytesPerDay = unlimited[$0.namespace]
                }
                if $0.isCurrent {
                    view.concurrent = concurrentPolicies(with: $0.document)
                    view.obstacle = try retentionObstacle(
                        in: $0.namespace, isDropped: view.dropped == true)
                }
                return view
            })
    }

    /// Explains to an operator what holds up a namespace's retention at this server.
    private func retentionObstacle(in namespace: String, isDropped: Bool) throws -> String? {
        if store.purging.succession(of: namespace).isContested {
            return
                "nothing is removed until 'meshctl namespace set' settles its conflicting policies"
        }
        guard let (scope, obstacle) = store.purging.obstacle(in: namespace) else {
            return try (isDropped ? LateWrites(store).firstScope(in: namespace) : nil).map {
                "\($0) has received writes since the drop; they are removed after 30 days"
            }
        }
        switch obstacle {
        case .clock:
            return "nothing expires until another linked server confirms this server's clock"
        case .overflow:
            return "the live records of \(scope) are too scattered to list its tombstones"
        }
    }

    private func concurrentPolicies(with current: PolicyDocument) -> [String]? {
        let others: [PolicyDocument] = store.purging.succession(of: current.namespace).heads
            .filter { $0 != current }
        return others.isEmpty ? nil : others.map { Hex.encode($0.encoded) }
    }

    private func checkPredecessors(of document: PolicyDocument) throws {
        guard store.purging.succession(of: document.namespace).admits(document) else {
            throw MeshError(
                .changeConflict,
                "the policy of '\(document.namespace)' has just changed; this one was not stored, so run the command again"
            )
        }
    }

    /// Stores a policy that an operator has signed. Servers verify it, but hold no key to sign it.
    package func define(
        _ name: String, document bytes: [UInt8]
    ) async throws -> (view: NamespaceView, isNew: Bool) {
        guard Name.isValidNamespace(name), !name.hasPrefix("_") else {
            throw MeshError(
                .badNamespace,
                "'\(name)' is not a valid namespace name: use up to 63 of a-z 0-9 _ -")
        }
        let root = store.identity.root
        let document: PolicyDocument
        do throws(TrustError) { document = try PolicyDocument(decoding: bytes, root: root) } catch {
            throw MeshError(
                .policyRefused, "the policy is not signed by an operator of this mesh: \(error)")
        }
        guard document.isValid(under: root) else {
            throw MeshError(
                .policyRefused, "the policy is signed by a key that the mesh has retired")
        }
        guard document.namespace == name else {
            throw MeshError(
                .badNamespace, "the policy is for '\(document.namespace)', not '\(name)'")
        }
        if let known = try store.policies.all(of: name).first {
            if known.document == document { return (view(name, known.policy), false) }
            guard known.document.retention != .dropped else {
                throw MeshError(.policyConflict, "'\(name)' was dropped; use another name")
            }
            let both = [known.document, document].map(\.encoded)
            guard PolicyDocument.ordered(both, root: root).first == document else {
                // A concurrent command can be the newer one although no clock is wrong.
                try checkPredecessors(of: document)
                throw MeshError(
                    .exists,
                    "a newer policy of '\(name)' exists, signed at \(known.document.created) ms since 1970; check the operators' clocks"
                )
            }
            try await PolicyReview(shards: shards).check(document)
        }
        let write = Write(
            .put, try NamespacePolicy.key(of: name), contentType: NamespacePolicy.contentType,
            body: document.encoded)
        try await submissions.withPermit {
            try checkPredecessors(of: document)
            try await writer.write([write], in: NamespacePolicy.scope)
        }
        return (view(name, document.policy), true)
    }

    /// The scopes in which this server holds live records of a namespace.
    package func scopes(of namespace: String, prefix: [UInt8], as access: Access) throws
        -> ScopesView
    {
        try access.requireReading(namespace, prefix)
        let scopes: [ScopesView.Entry] = try store.scopes()
            .filter { $0.namespace == namespace && !store.fleetConfig.isWithdrawn($0) }
            .map { scope in
                var entry = ScopesView.Entry(
                    scope: scope.description, records: try count(in: scope, prefix: prefix))
                if prefix.isEmpty, entry.records > 0 {
                    let size = store.attempt("estimate a size") { try growth.size(of: scope) }
                    entry.bytes = size?.bytes
                    entry.bytesPerDay = size?.perDay
                }
                return entry
            }
        if scopes.isEmpty { _ = try ScopeResolver(store: store).scope(of: namespace, site: nil) }
        return ScopesView(scopes: scopes.filter { $0.records > 0 }.sorted { $0.scope < $1.scope })
    }

    /// No count is stored for a prefix, so its keys are counted up to the size of a page.
    private func count(in scope: Scope, prefix: [UInt8]) throws -> Int {
        if prefix.isEmpty {
            return try store.liveCount(in: scope) - FileParts(of: scope, in: store).count()
        }
        let limit: Int = RecordReader.pageSizes.upperBound
        return try store.read {
            try $0.keys(in: scope, from: prefix, including: true, limit: limit)
        }
        .count { $0.starts(with: prefix) && !$0.starts(with: FilePart.prefix) }
    }

    package func isWrittenBySites(_ namespace: String) throws -> Bool {
        try store.policies.all(of: namespace).contains { $0.policy.letsSitesWrite }
    }

    /// Prepares an NDJSON export of a namespace's commits with everything needed to verify them.
    ///
    /// - Parameter notes: further members of the first line.
    package func export(
        _ namespace: String, notes: [String: String]
    ) throws -> @Sendable (LineWriter) async throws -> Void {
        let scopes = try store.scopes().filter {
            $0.namespace == namespace && !store.fleetConfig.isWithdrawn($0)
        }
        guard !scopes.isEmpty else {
            _ = try ScopeResolver(store: store).scope(of: namespace, site: nil)
            throw MeshError(.notFound, "this server stores no records of '\(namespace)'")
        }
        return { write in try await export(scopes, notes: notes, to: write) }
    }

    private func export(_ scopes: [Scope], notes: [String: String], to write: LineWriter)
        async throws
    {
        func line(_ fields: [String: String]) throws -> [UInt8] {
            Array(try MeshJSON.encode(fields)) + [UInt8(ascii: "\n")]
        }
        let root = store.identity.root
        // `stands` is the allowlist of signatures by retired keys that remain valid.
        let mesh: [String: String] = [
            "kind": "mesh", "id": root.meshID.description, "root": Hex.encode(root.encoded),
            "stands": Hex.encode(root.allowlist.encoded),
        ]
        try await write(line(mesh.merging(notes) { own, _ in own }))
        var authors: Set<NodeID> = []
        for scope in scopes {
            let logs = try store.readDigests { try $0.trie(of: scope) }.states
            for log in logs.sorted(by: { $0.author < $1.author }) {
                let isNew = authors.insert(log.author.node).inserted
                for certificate in isNew ? try store.certificates.all(of: log.author.node) : [] {
                    try await write(
                        line(["kind": "certificate", "bytes": Hex.encode(certificate.encoded)]))
                }
                var rest: StreamRequest? = .tail(scope, log.author, after: 0)
                while let request = rest {
                    let chunk = try store.streams.next(request)
                    for commit in chunk.messages.flatMap(\.commits) {
                        var writer = WireWriter()
                        commit.encode(to: &writer)
                        let bytes = Hex.encode(writer.bytes)
                        try await write(
                            line(["kind": "commit", "scope": scope.description, "bytes": bytes]))
                    }
                    rest = chunk.rest
                }
            }
        }
    }

    private func view(_ name: String, _ policy: NamespacePolicy) -> NamespaceView {
        NamespaceView(
            name: name, audience: policy.audience.name, writers: policy.writers.name,
            merge: policy.merge.name,
            id: policy.id(for: name, in: store.identity.root.meshID).description, current: true)
    }
}
