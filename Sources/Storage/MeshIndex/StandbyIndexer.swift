// SPDX-License-Identifier: Apache-2.0

internal import MeshRules
package import MeshStore

/// Keeps the query indexes current on a standby, which is a process that waits to take over a
/// PostgreSQL store. It follows the change feed, builds new indexes and removes erased records.
package struct StandbyIndexer: Sendable {
    /// This must be well below two seconds, after which the feed drops an erased key's entry.
    private static let followInterval: Duration = .milliseconds(250)
    private static let upkeepInterval: Duration = .seconds(1)
    private static let failurePause: Duration = .seconds(60)

    private let store: any StandbyStore
    private let directory: DataDirectory
    private let warn: @Sendable (String) -> Void

    package init(
        of store: any StandbyStore, in directory: DataDirectory,
        warn: @escaping @Sendable (String) -> Void
    ) {
        (self.store, self.directory, self.warn) = (store, directory, warn)
    }

    /// Runs until the task is cancelled, and closes the files. It blocks up to three threads.
    package func run() async {
        var pausedUntil: ContinuousClock.Instant = .now
        repeat {
            do {
                if try pausedUntil > .now || store.isEncrypted() {
                    try directory.remoteStore.discardQueryIndex()
                    // Without an index this host has no erased data, so every erasure is complete.
                    store.confirm(try store.erasureMarks())
                } else {
                    try await followEpoch()
                }
            } catch {
                // The standby itself reports a database that is unavailable.
                guard !Task.isCancelled, !isOutage(error), pausedUntil <= .now else { continue }
                warn("The standby's query index failed, and will be rebuilt in a minute: \(error)")
                pausedUntil = .now + Self.failurePause
            }
        } while (try? await Task.sleep(for: Self.upkeepInterval)) != nil
    }

    /// Maintains the index until reads fail, as they do after a takeover or a restore.
    private func followEpoch() async throws {
        let view = try StandbyView(of: store)
        let index = IndexFollower(of: view, path: directory.queryIndex)
        defer { index.close() }
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            tasks.addTask { try await follow(view, into: index) }
            tasks.addTask { try await applyDefinitions(of: view, to: index) }
            tasks.addTask { try await applyErasures(to: index) }
            // Closing the view interrupts a long catch-up, which would delay a takeover.
            defer { view.close() }
            try await withTaskCancellationHandler {
                _ = try await tasks.next()
            } onCancel: {
                view.close()
                index.interrupt()
            }
        }
    }

    private func follow(_ view: StandbyView, into index: IndexFollower) async throws {
        while true {
            try view.refresh()
            try index.catchUp()
            try await Task.sleep(for: Self.followInterval)
        }
    }

    private func applyDefinitions(of view: StandbyView, to index: IndexFollower) async throws {
        var applied: FeedPosition?
        var namespaces: [String] = []
        while true {
            let position: FeedPosition = view.lastPosition
            if position != applied
                || namespaces.contains(where: { index.tables(serving: $0) == nil })
            {
                namespaces = try StoredDefinition.namespaces(in: view)
                for namespace in namespaces {
                    try await index.require(IndexSpec(of: namespace, in: view))
                }
                applied = position
            }
            index.maintain()
            try await Task.sleep(for: Self.upkeepInterval)
        }
    }

    private func applyErasures(to index: IndexFollower) async throws {
        while true {
            store.confirm(try await IndexScrub(of: index).run())
            try await Task.sleep(for: Self.upkeepInterval)
        }
    }
}
