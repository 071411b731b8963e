// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// What a PostgreSQL source has in the mesh: its checkpoint and its records.
struct MirrorState: Sendable {
    struct Conflict: Error, CustomStringConvertible {
        let description = "the source's checkpoint has changed in the mesh; a snapshot follows"
    }

    let mesh: MeshSession
    let key: String
    let origin: String
    let ack: String?

    func load() async throws -> (checkpoint: ReplicationCheckpoint, etag: String?) {
        guard let value = try await mesh.value(key) else { return (ReplicationCheckpoint(), nil) }
        do {
            return (
                try MeshJSON.decode(ReplicationCheckpoint.self, from: Data(value.body)), value.etag
            )
        } catch {
            throw BridgeError("'\(key)' in \(mesh.namespace) is not a checkpoint; delete it")
        }
    }

    func replace(_ expected: ReplicationCheckpoint, with next: ReplicationCheckpoint) async throws {
        var write = try BatchWrite.put(key, json: next)
        write.ifMatch = try await require(expected)
        try await mesh.write([write], ack: ack)
    }

    /// Returns the checkpoint's ETag.
    ///
    /// The mesh has another checkpoint if a server lacks recent writes, or if two bridges were
    /// writing. This then resets it, so that the active bridge takes a snapshot, and throws.
    @discardableResult
    func require(_ expected: ReplicationCheckpoint) async throws -> String? {
        let (found, etag) = try await load()
        if found == expected { return etag }
        _ = try await reset(namespaces: found.namespaces.union(expected.namespaces))
        throw Conflict()
    }

    /// Stores a checkpoint that has no position.
    func reset(namespaces: Set<String>) async throws -> ReplicationCheckpoint {
        let checkpoint = ReplicationCheckpoint(namespaces: namespaces, attempt: UUID().uuidString)
        try await mesh.write([.put(key, json: checkpoint)], ack: ack)
        return checkpoint
    }

    /// Passes the live records that the source wrote last to `consume`, in pages.
    func readRecords(
        within checkpoint: ReplicationCheckpoint, isolation: isolated (any Actor)? = #isolation,
        consume: ([FeedEvent]) throws -> Void
    ) async throws {
        let namespaces = try await mesh.site.ask { try await $0.namespaces() }.namespaces.filter {
            $0.current != false && $0.canMirrorTable && !$0.name.hasPrefix("_")
                && checkpoint.covers(namespace: $0.name)
        }
        guard !namespaces.isEmpty else { return }
        var request = FeedRequest()
        (request.namespaces, request.follow) = (namespaces.map(\.name), false)
        var isComplete = false
        for try await page in try await mesh.site.ask({ [request] in try await $0.feed(request) }) {
            if let missing = page.missing?.first { throw BridgeError(missing.message) }
            try consume(
                page.events.filter {
                    $0.type == .change && $0.deleted != true && $0.origin == origin
                })
            isComplete = page.caughtUp
        }
        guard isComplete else { throw BridgeError("the mesh ended the list of records early") }
    }
}

extension NamespaceView {
    var canMirrorTable: Bool { merge == "register" || merge == "fields" }
}
