// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Accesses what a PostgreSQL source stores in the mesh: its checkpoint and the mirrored records.
struct MirrorState: Sendable {
    struct Conflict: Error, CustomStringConvertible {
        let description = "the source's checkpoint has changed in the mesh; a snapshot follows"
    }

    /// A killed bridge loses its lock at once, so its last write can follow its successor's read.
    struct Outdated: Error, CustomStringConvertible {
        let description: String = "the source's checkpoint has changed since it was read"
    }

    let mesh: MeshSession
    let identity: BridgeIdentity
    let source: String
    let ack: String?
    /// Whether the source has stored a checkpoint since loading one. It does before any batch.
    var hasWritten: Bool = false

    private var key: String {
        ConnectorKeys(bridge: identity.bridge, connector: source).progress + "postgres"
    }

    func load() async throws -> (checkpoint: ReplicationCheckpoint, etag: String?) {
        guard let value = try await mesh.value(key) else { return (ReplicationCheckpoint(), nil) }
        do {
            let stored = try MeshJSON.decode(ReplicationCheckpoint.self, from: Data(value.body))
            guard value.siblings > 0 else { return (stored, value.etag) }
            // Concurrent versions mean that a server has rejoined with writes that the last
            // snapshot missed. Dropping the position forces a new snapshot.
            return (ReplicationCheckpoint(namespaces: stored.namespaces), value.etag)
        } catch {
            throw BridgeError("'\(key)' in \(mesh.namespace) is not a checkpoint; delete it")
        }
    }

    /// Compares and swaps the checkpoint, and returns its new ETag. A valid `etag` saves a read.
    func replace(_ expected: ReplicationCheckpoint, etag: String?, with next: ReplicationCheckpoint)
        async throws -> String?
    {
        do {
            if let etag { return try await put(next, ifMatch: etag) }
        } catch let problem as Problem where problem.isConflict {
            // Compare values instead: the ETag alone may differ, or a retry may find its own write.
        }
        return try await put(next, ifMatch: require(oneOf: [expected, next]))
    }

    private func put(_ checkpoint: ReplicationCheckpoint, ifMatch: String?) async throws -> String?
    {
        var write = try BatchWrite.put(key, json: checkpoint)
        write.ifMatch = ifMatch
        return try await mesh.writeBatch([write], ack: ack).etags.first
    }

    /// Verifies that the stored checkpoint is an expected one, and returns its ETag.
    ///
    /// It can differ if a server lacks recent writes, or if two bridges were writing. This method
    /// then resets it, so that the active bridge takes a snapshot, and throws `Conflict`. A source
    /// that has written nothing and can resume from it gets `Outdated`, and is reopened.
    @discardableResult
    func require(oneOf expected: [ReplicationCheckpoint]) async throws -> String? {
        let (found, etag) = try await load()
        if expected.contains(found) { return etag }
        if !hasWritten, expected.contains(where: found.reaches) { throw Outdated() }
        _ = try await reset(namespaces: found.namespaces.union(expected.flatMap(\.namespaces)))
        throw Conflict()
    }

    func reset(namespaces: Set<String>) async throws -> ReplicationCheckpoint {
        let checkpoint = ReplicationCheckpoint(namespaces: namespaces, attempt: UUID().uuidString)
        try await mesh.write([.put(key, json: checkpoint)], ack: ack)
        return checkpoint
    }

    /// Passes pages of the live records whose latest write came from this source to `consume`.
    /// Returns the unavailable shards, whose records are left out.
    func readRecords(
        within checkpoint: ReplicationCheckpoint, isolation: isolated (any Actor)? = #isolation,
        consume: ([FeedEvent]) throws -> Void
    ) async throws -> [MissingRange] {
        let namespaces = try await mesh.site.ask { try await $0.namespaces() }.namespaces.filter {
            $0.current != false && $0.canMirrorTable && !$0.name.hasPrefix("_")
                && checkpoint.covers(namespace: $0.name)
        }
        guard !namespaces.isEmpty else { return [] }
        let request = FeedRequest(namespaces: namespaces.map(\.name), follow: false)
        let origin: String = identity.origin(of: source)
        var isComplete = false
        var missing: [MissingRange] = []
        for try await page in try await mesh.site.ask({ try await $0.feed(request) }) {
            missing = page.missing ?? []
            try consume(
                page.events.filter {
                    $0.type == .change && $0.deleted != true && $0.origin == origin
                })
            isComplete = page.caughtUp
        }
        // A feed that lacks a shard never catches up.
        guard isComplete || !missing.isEmpty else {
            throw BridgeError("the mesh ended the list of records early")
        }
        return missing
    }
}

extension NamespaceView {
    var canMirrorTable: Bool { merge == "register" || merge == "fields" }
}
