// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Applies a source's writes to the mesh.
///
/// Each message is a request of its own. An idempotency key covers a whole request, and a broker
/// does not redeliver messages in the same groups.
struct MessageWriter: Sendable {
    let mesh: MeshSession
    let monitor: Monitor
    let origin: String
    let ack: String?

    /// Retries until the write is durable, or returns the reason why the mesh refuses it.
    func write(_ write: MappedWrite) async throws -> String? {
        let fallbackKey = UUID().uuidString
        return try await monitor.retrying {
            guard write.namespace != mesh.namespace, !write.namespace.hasPrefix("_"),
                let merge = try await mesh.mergeKind(of: write.namespace)
            else { return "the namespace '\(write.namespace)' does not exist or is not allowed" }
            var options = NodeClient.WriteOptions()
            (options.site, options.origin) = (write.site, origin)
            (options.ack, options.wait) = (ack, MeshSession.ackWait)
            options.idempotencyKey =
                write.idempotencyKey(isLog: merge == "log", source: monitor.name) ?? fallbackKey
            return try await mesh.site.ask { [options] client in
                do {
                    try await Self.send(write, options: options, to: client).requireDurable()
                    return nil
                } catch let problem as Problem where problem.refusesRequest {
                    let isStored = try await Self.isStored(write, after: problem, at: client)
                    return isStored ? nil : describe(problem)
                }
            }
        }
    }

    private static func send(
        _ write: MappedWrite, options: NodeClient.WriteOptions, to client: NodeClient
    ) async throws -> WriteView {
        let one: BatchWrite
        switch write.effect {
        case .patch(let body):
            return try await client.patch(write.namespace, write.key, patch: body, options: options)
        // In a batch the content type, which the publisher chose, is data and not a header.
        case .put(let body, let type): one = .put(write.key, body, type: type)
        case .increment(let amount): one = BatchWrite(op: "increment", key: write.key, by: amount)
        case .delete: one = .delete(write.key)
        }
        return try await client.batch(
            BatchRequest(namespace: write.namespace, writes: [one]), options: options)
    }

    /// Whether the write failed only because the key already holds this value.
    private static func isStored(
        _ write: MappedWrite, after problem: Problem, at client: NodeClient
    )
        async throws -> Bool
    {
        guard [.exists, .preconditionFailed].contains(ErrorCode(rawValue: problem.code)),
            case .put(let body, _) = write.effect
        else { return false }
        do {
            return try await client.value(write.namespace, write.key, site: write.site).body == body
        } catch let problem as Problem where problem.refusesRequest { return false }
    }
}
