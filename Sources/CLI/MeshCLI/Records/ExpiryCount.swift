// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshClient
import MeshReplication

/// Counts the log entries, counters or tombstones of a namespace that are older than a period.
struct ExpiryCount {
    /// The count reads the change feeds, oldest first, and stops at either of these limits.
    private static let recordsMax: Int = 100_000
    private static let bytesMax: Int = 64 << 20

    private let name: String
    private let policy: NamespacePolicy
    private let cutoffMs: UInt64
    private var bytes: Int = 0
    /// Prevents double counting. Every shard holds the scope of the centre's own site, and two
    /// shards hold the same sites' scopes while a shard is being split.
    private var countedScopes: Set<String> = []
    private(set) var due: Int = 0
    private(set) var examined: Int = 0
    private(set) var isTruncated: Bool = false

    init(of name: String, policy: NamespacePolicy, period: RetentionPeriod) {
        (self.name, self.policy) = (name, policy)
        cutoffMs = UInt64(max(0, (Date().timeIntervalSince1970 - Double(period.seconds)) * 1000))
    }

    /// Reads every shard if the namespace is per-site. Returns the unreachable ranges of sites.
    mutating func readFleet(_ client: NodeClient) async throws -> [MissingRange] {
        guard policy.audience == .site else {
            try await read(client)
            return []
        }
        return try await PartitionClients(allowingGaps: client).forEachReachable { partition, _ in
            try await read(partition)
        }
    }

    private mutating func read(_ client: NodeClient) async throws {
        if isTruncated { return }
        let earlier: Set<String> = countedScopes
        for try await line in try await client.changes(namespace: name, follow: false) {
            guard case .change(let record) = line, record.removal == nil,
                !earlier.contains(record.scope)
            else { continue }
            guard examined < Self.recordsMax, bytes < Self.bytesMax else {
                isTruncated = true
                return
            }
            countedScopes.insert(record.scope)
            examined += 1
            bytes += (record.text ?? record.base64)?.utf8.count ?? 0
            let mayExpire: Bool = !policy.merge.supportsExpiry || record.deleted
            if mayExpire, record.writtenMs <= cutoffMs { due += 1 }
        }
    }
}
