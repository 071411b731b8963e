// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
package import MeshCore
internal import MeshReplication
internal import MeshRules
package import MeshTrust
internal import Synchronization

/// Plans, stores and reapplies the revocations of servers.
///
/// A revocation cuts off each of the server's logs at a sequence number. A thief could still sign
/// new commits below that cutoff, so the valid commits are listed in *inventories*. These are
/// separate records, and a cutoff has only their hashes (`Cutoff.lists`).
package struct Revocations: Sendable {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    /// Keeps inventories from the planning of a revocation until the operator has signed it.
    final class Plans: Sendable {
        /// For each node, the encoded inventories by their hash.
        fileprivate let inventoriesByNode = Mutex<[NodeID: [[UInt8]: [UInt8]]]>([:])
    }

    /// Stores a revocation, and completes with whether it is new here.
    ///
    /// It also writes the inventories that the revocation names, if this server built them in
    /// `planCutoffs(of:before:)`.
    package func add(
        _ revocation: Revocation, done: @escaping @Sendable (Result<Bool, StoreError>) -> Void
    ) {
        let write = Write(
            .put, revocation.key, contentType: Revocation.contentType, body: revocation.encoded)
        writer.write(WriteRequest(scope: Revocation.scope, writes: [write])) { result in
            switch result {
            case .success: self.writeInventories(of: revocation) { done(.success(true)) }
            case .failure(.refused(.exists)):
                self.writeInventories(of: revocation) { done(.success(false)) }
            case .failure(let error): done(.failure(error))
            }
        }
    }

    private func writeInventories(
        of revocation: Revocation, then done: @escaping @Sendable () -> Void
    ) {
        let hashes = Set(revocation.cutoffs.flatMap(\.lists))
        let inventories = writer.revocationPlans.inventoriesByNode.withLock { planned in
            let all = planned[revocation.node] ?? [:]
            // Keep the other planned inventories, which another revocation of the node may need.
            let remaining = all.filter { !hashes.contains($0.key) }
            planned[revocation.node] = remaining.isEmpty ? nil : remaining
            return all.filter { hashes.contains($0.key) }
        }
        let requests = revocation.cutoffs.flatMap { cutoff in
            cutoff.lists.compactMap { hash in
                inventories[hash].map { body in
                    let write = Write(
                        .put, Inventory.key(of: hash), contentType: Inventory.contentType,
                        body: body)
                    return WriteRequest(scope: Inventory.scope(of: cutoff.scope), writes: [write])
                }
            }
        }
        write(requests[...], then: done)
    }

    private func write(
        _ requests: ArraySlice<WriteRequest>, then done: @escaping @Sendable () -> Void
    ) {
        guard let next = requests.first else { return done() }
        writer.write(next) { result in
            // The revocation itself is stored, so its caller sees no failure.
            store.reportUnlessExists(result, of: "store the inventory of a revocation")
            self.write(requests.dropFirst(), then: done)
        }
    }

    /// Rewrites each known revocation that has lost its record, so that it still replicates.
    package func republishMissing() throws {
        for revocation in try store.allRevocations()
        where try store.get(revocation.key, in: Revocation.scope) == nil {
            add(revocation) { store.report($0, of: "republish a revocation") }
        }
    }

    /// Revalidates the records against the root document, which may have changed since the last
    /// start.
    ///
    /// This removes the records of nodes whose enrolment keys are retired, and applies the valid
    /// revocations. Content releases and inventories can be verified without trusting their author,
    /// so this node writes the removed ones again.
    ///
    /// If this node's own key is retired, the node accepts no writes but keeps its records, because
    /// an operator may still add the node to the allowlist.
    package func applyRootDocument() throws {
        let wasRootEverChanged: Bool = store.identity.root.version > 1
        guard wasRootEverChanged, store.identity.root.hasAllowlist else { return }
        let nodes = try store.read { try $0.retiredNodes() }
        let retired = Set(nodes).subtracting([store.identity.certificate.node])
        let revocations = try replicatedRevocations()
        let toRewrite = try store.scopes().filter {
            [ContentSpecification.namespace, Inventory.namespace].contains($0.namespace)
        }.flatMap { scope in
            try liveVersions(in: scope).filter { retired.contains($0.dot.author.node) }.map {
                (scope, $0.record)
            }
        }
        apply(revocations, retiring: retired)
        writer.waitUntilIdle()
        try republishMissing()
        for (scope, record) in toRewrite {
            let write = Write(.put, record.key, contentType: record.contentType, body: record.body)
            writer.write(WriteRequest(scope: scope, writes: [write])) {
                store.report($0, of: "republish a document of a retired server")
            }
        }
    }

    /// Applies the revocations among the replicated records again, after a rebuild.
    package func reapply() throws { apply(try replicatedRevocations(), retiring: []) }

    /// A failure is only reported, because a server must start on a full or read-only disk.
    private func apply(_ revocations: [Revocation], retiring retired: Set<NodeID>) {
        writer.submit(
            .revalidate(retired: retired, revocations: revocations) {
                store.report($0, of: "apply revocations and retired keys")
            })
    }

    private func replicatedRevocations() throws -> [Revocation] {
        try liveVersions(in: Revocation.scope).compactMap { record in
            try? Revocation(decoding: record.record.body, root: store.identity.root)
        }.filter(\.isTrusted)
    }

    private func liveVersions(in scope: Scope) throws -> [StoredVersion] {
        try store.list(scope, prefix: [], after: nil, limit: .max).flatMap(\.versions)
    }

    /// Plans a cutoff for each log of a node. `frontier` is the log's last known sequence number.
    ///
    /// - Parameter revokedFrom: Unix milliseconds. Nil keeps all stored commits valid.
    package func planCutoffs(
        of node: NodeID, before revokedFrom: UInt64?
    ) throws -> [(cutoff: Revocation.Cutoff, frontier: UInt64)] {
        var inventories: [[UInt8]: [UInt8]] = [:]
        let cutoffs = try store.read { snapshot in
            var reads = ReadSet()
            reads.allLogsOfNodes = [node]
            let frontiers = try snapshot.fetch(reads).allLogsOfNodes[node] ?? [:]
            reads.logsByNode = Set(frontiers.keys.map { NodeLogsID(scope: $0.scope, node: node) })
            let logsByNode = try snapshot.fetch(reads).logsByNode
            return try frontiers.compactMap {
                log, frontier -> (cutoff: Revocation.Cutoff, frontier: UInt64)? in
                guard let nodeLogs = logsByNode[NodeLogsID(scope: log.scope, node: node)],
                    var plan = CutoffPlan(
                        of: log, frontier: frontier, nodeLogs: nodeLogs, since: revokedFrom)
                else { return nil }
                let headers = try snapshot.headers(of: log)
                for header in headers.commits where !plan.isDecided {
                    let rows = try snapshot.rows(of: log, in: header.range)
                    plan.add(header, records: rows.compactMap { try? Record(decoding: $0.bytes) })
                }
                guard
                    let (cutoff, bodies) = plan.cutoff(
                        of: headers, corruption: snapshot.corruptItems, in: snapshot.mesh)
                else { return nil }
                for body in bodies { inventories[Inventory.name(of: body)] = body }
                return (cutoff, frontier)
            }.sorted { $0.cutoff < $1.cutoff }
        }
        writer.revocationPlans.inventoriesByNode.withLock {
            if $0.count >= StoreLimits.revocationPlans { $0.removeAll() }
            $0[node] = inventories
        }
        return cutoffs
    }
}
