// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import Synchronization

/// Caches the Merkle roots of all logs, and tracks which scopes have changed since.
final class DigestCache: Sendable {
    private struct State {
        var logs: [Scope: ComparedLogs] = [:]
        var dirty: [Scope: Set<LogSlot>] = [:]
        var dirtyLeaves = 0
        /// Cached lists of scopes, which every anti-entropy round needs. They are rebuilt when nil.
        var sorted: [Scope]?
        var directory: ScopeDirectory?

        var scopes: Set<Scope> { Set(dirty.keys).union(logs.keys) }
    }

    private let state = Mutex(State())

    var scopes: [Scope] {
        state.withLock { state in
            let sorted = state.sorted ?? state.scopes.sorted()
            state.sorted = sorted
            return sorted
        }
    }

    func scopes(ofSites sites: Set<String>) -> [Scope] {
        state.withLock { state in
            if state.directory == nil { state.directory = ScopeDirectory(Array(state.scopes)) }
            return state.directory?.scopes(ofSites: sites) ?? []
        }
    }

    var staleScopes: [Scope] { state.withLock { Array($0.dirty.keys) } }
    var dirtyLeaves: Int { state.withLock(\.dirtyLeaves) }

    func isStale(_ scope: Scope) -> Bool { state.withLock { $0.dirty[scope] != nil } }

    func trie(of scope: Scope) -> AuthorTrie {
        state.withLock { $0.logs[scope]?.trie } ?? AuthorTrie()
    }

    func reset() { state.withLock { $0 = State() } }

    func markDirty(_ leaves: some Sequence<LogSlot>) {
        state.withLock { state in
            for leaf in leaves {
                let scope = leaf.log.scope
                if state.logs[scope] == nil, state.dirty[scope] == nil {
                    state.sorted = nil
                    state.directory?.add(scope)
                }
                if state.dirty[scope, default: []].insert(leaf).inserted { state.dirtyLeaves += 1 }
            }
        }
    }

    /// Records the outcome of refreshing `scopes`.
    func update(_ logDigests: [DigestTables.LogDigest], of scopes: [Scope]) {
        state.withLock { state in
            var shrunk: Set<Scope> = []
            for logDigest in logDigests {
                switch logDigest {
                case .log(let scope, let log): state.logs[scope, default: ComparedLogs()].set(log)
                case .lineageSummary(let header):
                    // This header lists the ends of a node's earlier logs, and has no records.
                    state.logs[header.scope, default: ComparedLogs()].set(summary: header)
                case .removed(let log):
                    state.logs[log.scope]?.remove(log.author)
                    shrunk.insert(log.scope)
                }
            }
            for scope in shrunk where state.logs[scope]?.trie.states.isEmpty ?? true {
                state.logs[scope] = nil
                (state.sorted, state.directory) = (nil, nil)
            }
            for scope in scopes {
                let leaves = state.dirty.removeValue(forKey: scope)
                state.dirtyLeaves -= leaves?.count ?? 0
                if leaves != nil, state.logs[scope] == nil {
                    (state.sorted, state.directory) = (nil, nil)
                }
            }
        }
    }
}
