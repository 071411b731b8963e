// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
package import MeshRules
internal import MeshTrust
internal import Synchronization

/// Caches the lists of commit hashes that make up an `Inventory`. A list is named by its hash, so
/// an entry never becomes stale.
package final class InventoryCache: Sendable {
    private let cache = Mutex(BoundedCache<[[UInt8]], [[UInt8]]>(capacity: 64))

    package init() {}

    func find(_ names: [[UInt8]], _ read: () throws -> [[UInt8]]) rethrows -> [[UInt8]]? {
        if let lists = cache.withLock({ $0[names] }) { return lists }
        let lists = try read()
        guard lists.count == names.count else { return nil }
        cache.withLock { $0[names] = lists }
        return lists
    }
}

/// Reads inventories, which list the commits that remain valid in the logs of revoked nodes.
extension RecordSnapshot {
    private var pageSize: Int { 512 }

    /// Loads the inventories that a transaction has requested, and the commits that they omit.
    package func addInventories(_ reads: ReadSet, _ results: inout ReadResults) throws {
        for log in reads.inventories where results.revokedLogs.contains(log.author.node) {
            results.inventories[log] = try inventory(of: log, results.revokedLogs)
        }
        for log in reads.revokedCommits {
            guard let inventory = try inventory(of: log, results.revokedLogs) else { continue }
            results.revokedCommits[log] = try headers(of: log).revokedCommits(
                by: inventory, in: mesh)
        }
    }

    /// A revocation refers to its inventory as lists of commit hashes, each stored as a record.
    /// Returns nil unless this server has all of those lists for at least one revocation.
    private func inventory(of log: LogName, _ revoked: RevokedLogs) throws -> Inventory? {
        let scope = Inventory.scope(of: log.scope)
        let lists = try revoked.lists(of: log.author, in: log.scope).compactMap { names in
            try inventories.find(names) {
                try names.compactMap { name in
                    try versions(of: KeyName(scope: scope, key: Inventory.key(of: name)))
                        .first?.version.record.body
                }
            }
        }
        return lists.isEmpty ? nil : Inventory(lists.flatMap(\.self))
    }

    func headers(of log: LogName) throws -> StoredHeaders {
        var all: [CommitHeader] = []
        var after: UInt64? = 0
        while let sequence = after {
            let page = try commits(of: log, after: sequence, limit: pageSize)
            all += page.commits.map(\.header)
            after = page.next
        }
        return StoredHeaders(
            commits: all, lastHeader: try end(of: log)?.header,
            evidence: try evidence(of: log).map { SignedHeader($0.header, $0.signature) })
    }
}
