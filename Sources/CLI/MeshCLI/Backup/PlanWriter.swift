// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshReplication

/// Sends the batches of a restore. It reports and skips each key that the server refuses.
struct PlanWriter {
    private static let reportsMax = 20

    private let client: NodeClient
    private let files: RestoredFiles
    private(set) var writtenCount = 0
    private(set) var refusedCount = 0
    private var reportCount = 0

    init(client: NodeClient, files: RestoredFiles) { (self.client, self.files) = (client, files) }

    mutating func send(_ batch: BatchRequest) async throws {
        do {
            try await transmit(batch)
            writtenCount += batch.writes.count
        } catch let problem as Problem where problem.code == "not_granted" {
            refuse(batch, "\(problem.detail); run this against a server that may")
        } catch let problem as Problem where problem.mayBeAboutOneRow || problem.status == 412 {
            guard batch.writes.count == 1, let write = batch.writes.first else {
                return try await sendHalves(of: batch)
            }
            let reason =
                problem.status == 412
                ? "it has changed since the preview" : problem.detail.trimmingPrefix("write 0: ")
            refuse(batch, "'\(write.key)' was not restored: \(reason)")
        }
    }

    private func transmit(_ batch: BatchRequest) async throws {
        let key = "restore-\(UUID())"
        guard let write = batch.writes.first, let head = write.fileHead,
            let namespace = batch.namespace
        else {
            _ = try await retryingWhileBusy { try await client.batch(batch, idempotencyKey: key) }
            return
        }
        var options = NodeClient.WriteOptions()
        (options.site, options.idempotencyKey, options.ttl) = (batch.site, key, write.ttl)
        (options.ifMatch, options.ifAbsent) = (write.ifMatch, write.ifAbsent == true)
        let content: [UInt8] = try files.next(head)
        _ = try await retryingWhileBusy {
            try await client.files.put(
                namespace, write.key, body: content, contentType: head.type, options: options)
        }
    }

    private mutating func sendHalves(of batch: BatchRequest) async throws {
        let middle = batch.writes.count / 2
        for half in [batch.writes[..<middle], batch.writes[middle...]] {
            try await send(
                BatchRequest(namespace: batch.namespace, site: batch.site, writes: Array(half)))
        }
    }

    private mutating func refuse(_ batch: BatchRequest, _ message: String) {
        refusedCount += batch.writes.count
        reportCount += 1
        if reportCount <= Self.reportsMax { Console.report(message) }
    }
}
