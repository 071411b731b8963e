// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshStore

/// Detects rights that nobody can use. The value of a bounded counter is divided among servers as
/// *rights*: the amount that each may subtract. They are *stranded* while their holder is
/// unreachable, or is still fetching decrements that it has missed.
///
/// Only the oldest running server of a site reports them, so that the site has one issue. A server
/// that has been unable to use its own rights for a minute also reports that.
struct StrandedRightsScan: Sendable {
    private static let interval: Duration = .seconds(60)
    /// Rights are spread evenly, so a small sample of counters usually reveals any stranded rights.
    private static let sampleSize: Int = 500

    private(set) var isStranded: Bool = false
    /// Maps each owner of stranded rights to the server that they wait for: the owner itself, or
    /// one that borrows or inherits them. Both are short node IDs.
    private var lastBlockers: [UInt64: UInt64] = [:]
    private var nextScan: Instant = Instant(nanoseconds: 0)
    private var waitingSince: Instant?

    /// Blocks on the disk.
    mutating func step(in store: StoreReader, now: Instant) throws {
        let directory: RightsDirectory = store.rights.directory
        let reporter: NodeID? = directory.members.first { !$0.isUnreachable }?.node
        var blockerByOwner: [UInt64: UInt64] =
            reporter == store.author.node && !directory.isStarting ? directory.blockerByOwner : [:]
        // If this server has waited a minute for decrements or for permission to use its rights, it
        // is the blocker: of its own rights, and of those that it inherits from removed servers.
        waitingSince =
            directory.mayLackDecrements || directory.areRightsSuspended ? waitingSince ?? now : nil
        if let waitingSince, now.since(waitingSince) >= Self.interval {
            let ownID: UInt64 = CounterCell.Transfer.shortID(of: store.author.node)
            let scopes: [Scope] = try store.rights.counterScopes(of: store.defaultSite)
            if directory.areRightsSuspended || scopes.contains(where: directory.isCatchingUp) {
                blockerByOwner[ownID] = ownID
            }
            for node in directory.awaitedFormerServers {
                blockerByOwner[CounterCell.Transfer.shortID(of: node)] = ownID
            }
        }
        guard blockerByOwner != lastBlockers || nextScan <= now else { return }
        lastBlockers = blockerByOwner
        nextScan = now.advanced(by: Self.interval)
        // Try the sample first, and scan up to the full limit only if that finds nothing.
        isStranded = try [Self.sampleSize, RightsService.examinedMax].contains {
            try !store.rights.countCounters(groupedBy: blockerByOwner, examining: $0).counts.isEmpty
        }
    }
}
