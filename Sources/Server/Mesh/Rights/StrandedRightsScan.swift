// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshStore

/// Detects parts of bounded counters that no server can spend.
///
/// The value of a bounded counter is divided among servers. With a value of 10, server A may have
/// the rights to subtract 6, and server B the rights to subtract 4. A's rights are stranded while A
/// is unreachable, or while A is still fetching decrements that it missed.
///
/// To avoid duplicate issues, only the site's oldest running server reports on other servers. Each
/// server also reports when it has been unable to use its own rights for a minute.
struct StrandedRightsScan: Sendable {
    private static let interval: Duration = .seconds(60)
    /// Rights are spread evenly, so a small sample of counters usually reveals any stranded rights.
    private static let sampleSize: Int = 500

    private(set) var isStranded: Bool = false
    /// Maps each owner of stranded rights to the server that causes the problem, by short node ID.
    /// The two differ if, for example, A has lent rights to B and B is unreachable.
    private var lastBlockers: [UInt64: UInt64] = [:]
    private var nextScan: Instant = Instant(nanoseconds: 0)
    private var waitingSince: Instant?

    /// Blocks on the disk.
    mutating func step(in store: StoreReader, now: Instant) throws {
        let directory: RightsDirectory = store.rights.directory
        let reporter: NodeID? = directory.members.first { !$0.isUnreachable }?.node
        var blockerByOwner: [UInt64: UInt64] =
            reporter == store.author.node && !directory.isStarting ? directory.blockerByOwner : [:]
        // This server cannot spend while decrements are missing or its rights are suspended. After
        // a minute, report this server's rights and the rights inherited from removed servers.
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
        // Try the sample first, and scan up to the full limit only if that finds nothing. The page
        // at that limit counts even without a floor, because the unexamined counters may have one.
        isStranded = try [Self.sampleSize, RightsService.examinedMax].contains { limit in
            let scan = try store.rights.countCounters(
                groupedBy: blockerByOwner, examining: limit,
                skippingFloorless: RightsService.examinedMax)
            return !scan.counts.isEmpty
        }
    }
}
