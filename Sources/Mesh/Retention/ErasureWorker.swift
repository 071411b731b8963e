// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshReplication
internal import MeshStore

/// Carries out the erasures that this server has not confirmed yet.
struct ErasureWorker {
    /// How long connected consumers of the feed have to hear of erased keys.
    private static let noticePeriod = Duration.seconds(2)

    let node: MeshNode
    /// The number of erasures when all were last found done.
    private var doneCount = 0

    init(node: MeshNode) { self.node = node }

    mutating func runIfDue() async {
        let count = node.store.purging.erasures.values.reduce(0) { $0 + $1.ids.count }
        guard count != doneCount, (try? await run()) != nil else { return }
        doneCount = count
    }

    private func run() async throws {
        let (store, eraser) = (node.store, Eraser(node.store))
        let pending = try eraser.pending()
        if pending.isEmpty { return }
        for (scope, erasures) in pending {
            try eraser.removeRows(of: scope, erasures) { try Task.checkCancellation() }
        }
        let end = store.lastPosition
        try await Task.sleep(for: Self.noticePeriod)
        try store.forgetNotices(through: end)
        for (scope, erasures) in pending { try eraser.confirm(erasures, of: scope) }
    }
}
