// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshReplication
internal import MeshStore

/// Runs retention and erasures in the background, on a reader thread.
struct RetentionWorker {
    private static let tick = Duration.seconds(1)

    let node: MeshNode

    func run() async {
        var purger = Purger(node.store)
        var erasures = ErasureWorker(node: node)
        var lastFailure: String?
        while !Task.isCancelled {
            try? await Task.sleep(for: Self.tick, tolerance: Self.tick)
            await erasures.runIfDue()
            guard purger.isDue, !Task.isCancelled else { continue }
            do {
                try purger.run(await node.purgeEvidence()) { try Task.checkCancellation() }
                lastFailure = nil
            } catch {
                guard !Task.isCancelled, lastFailure != "\(error)" else { continue }
                lastFailure = "\(error)"
                node.logger.log(
                    .retentionFailed, "Could not remove expired records; trying again later.",
                    metadata: ["error": "\(error)"])
            }
        }
    }
}
