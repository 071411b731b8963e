// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Compares the servers' Merkle roots to decide when to audit.
///
/// Equal roots do not prove correctness, which is the oracle's job.
enum Digests {
    struct Unreadable: Error {
        let node: Int
        let cause: any Error
    }

    /// Describes a scope that differs between two of its readers, or returns nil.
    ///
    /// - Throws: `Unreadable` if a server cannot read its digests.
    static func difference(among nodes: [SimulatedNode]) throws -> String? {
        var roots: [Scope: (Digest, SimulatedNode)] = [:]
        var holderCounts: [Scope: Int] = [:]
        for node in nodes {
            guard let store = node.store else { return "\(node.name) is down" }
            let own: [(Scope, Digest)]
            do {
                own = try store.reader.readDigests { index in
                    try index.scopes().map { ($0, try index.trie(of: $0).root) }
                }
            } catch { throw Unreadable(node: node.index, cause: error) }
            // A server that has moved keeps the scopes of its old site, but receives no updates.
            for (scope, root) in own where node.identity.certificate.allows(.read, scope) {
                holderCounts[scope, default: 0] += 1
                if let (otherRoot, other) = roots[scope], otherRoot != root {
                    let logs: String = try describeLogs(of: scope, at: [other, node])
                    return "\(scope) differs between \(other.name) and \(node.name): \(logs)"
                }
                roots[scope] = (root, node)
            }
        }
        for (scope, count) in holderCounts {
            let readers: Int = nodes.count { $0.identity.certificate.allows(.read, scope) }
            if readers != count { return "\(scope) is held by \(count) of \(readers)" }
        }
        return nil
    }

    /// Lists the logs that differ between two servers, and what blocks them.
    private static func describeLogs(of scope: Scope, at pair: [SimulatedNode]) throws -> String {
        let states: [[Author: LogState]] = try pair.map { node in
            let all = try node.store?.reader.readDigests { try $0.trie(of: scope).states } ?? []
            return Dictionary(all.map { ($0.author, $0) }, uniquingKeysWith: { first, _ in first })
        }
        let authors: [Author] = Set(states.flatMap(\.keys)).sorted()
        return authors.filter { states[0][$0] != states[1][$0] }.map { author in
            let log = LogName(scope: scope, author: author)
            let blocked: [String] = pair.compactMap { node in
                node.engine?.pausedLogs.all[log].map { "\(node.name) holds it: \($0.cause)" }
            }
            let keys: [[String]] = pair.map { describeKeys(of: scope, at: $0) }
            let differing: [String] = Set(keys[0]).symmetricDifference(keys[1]).sorted()
            let frontiers: [String] = states.map { $0[author].map { "\($0.frontier)" } ?? "-" }
            return "\(author) to \(frontiers.joined(separator: "/")) "
                + "\(blocked.joined(separator: ", ")) \(differing)"
        }.joined(separator: "; ")
    }

    private static func describeKeys(of scope: Scope, at node: SimulatedNode) -> [String] {
        // These keys only add detail to a difference that is reported with or without them.
        let states = (try? node.store?.reader.states(scope, after: nil, limit: 100)) ?? []
        return states.map { state in
            let versions = state.versions.map { "\($0.dot) over \($0.record.context.dots)" }
            return "\(state.key): " + versions.joined(separator: " + ")
        }
    }
}
