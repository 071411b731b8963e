// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import Synchronization

/// The number of known records in each scope, which transactions update without reading the logs.
final class CountCache: Sendable {
    private struct State {
        var counts: [Scope: UInt64]?
        var version: UInt64 = 0
        var isWriting: Bool = false
    }

    private let state = Mutex(State())

    /// A load that overlaps a transaction is not cached, because it may or may not include it.
    func counts(orLoad load: () throws -> [Scope: UInt64]) throws -> [Scope: UInt64] {
        let before: State = state.withLock { $0 }
        if let cached = before.counts { return cached }
        let loaded: [Scope: UInt64] = try load()
        state.withLock { state in
            if !state.isWriting, state.version == before.version { state.counts = loaded }
        }
        return loaded
    }

    func beginTransaction() { state.withLock { $0.isWriting = true } }

    /// Discards the counts unless the transaction has committed and only extended intact logs.
    func endTransaction(_ result: Result<CommittedTransaction, StoreError>) {
        state.withLock { state in
            state.isWriting = false
            state.version += 1
            guard case .success(let committed) = result, committed.corruptItems.isEmpty,
                committed.outcome.counts.corrupt == 0,
                let growth = committed.outcome.logGrowth.byScope
            else { return state.counts = nil }
            for (scope, count) in growth where count > 0 {
                let known: UInt64 = state.counts?[scope] ?? 0
                state.counts?[scope] = known.saturatingAdd(count)
            }
        }
    }

    func invalidate() {
        state.withLock { state in
            state.version += 1
            state.counts = nil
        }
    }
}
