// SPDX-License-Identifier: Apache-2.0

package import MeshContent
package import MeshCore
package import MeshTrust

/// What a server knows about one channel, which is a named series of releases of published files.
package struct ChannelReport: Sendable {
    package struct Entry: Sendable {
        package let release: Release
        /// When it was published, in milliseconds since 1970.
        package let published: UInt64
        /// Whether all its files are on this server.
        package let isStored: Bool
        /// Whether the staged rollout has reached this server.
        package let isOpen: Bool
        /// Whether the rollout was stopped after a failed probe.
        package let isHalted: Bool
        package let openedStages: [Bool]
        /// Whether a central server is waiting to open another stage.
        let hasPendingStage: Bool
    }

    package let channel: String
    package let own: ChannelProgress
    /// Oldest first.
    package let releases: [Entry]
    /// The rate of the current download, in bytes per second.
    package let rate: Double
    /// The other servers' latest status, with the time of writing by their own clocks.
    package let others: [(node: NodeID, status: ChannelProgress, milliseconds: UInt64)]

    /// Nil for a channel without a known release.
    init?(_ name: String, _ worker: ContentWorker, records: ContentRecordReader) {
        let rollout = worker.rollout
        guard let state = rollout.channels[name], let own = state.progress else { return nil }
        let catalog = state.catalog
        let times = records.statusTimes
        let pending = Set(catalog.pendingStages(at: worker.time.local).map { $0.release.number })
        channel = name
        self.own = own
        releases = catalog.releases.map { release in
            Entry(
                release: release, published: records.publicationTime(of: release),
                isStored: state.stored.contains(release.manifest),
                isOpen: catalog.isOpen(release, to: rollout.server),
                isHalted: catalog.isHalted(release),
                openedStages: release.stages.indices.map { catalog.wasOpened($0, of: release) },
                hasPendingStage: pending.contains(release.number))
        }
        rate = worker.meters[name]?.bytesPerSecond ?? 0
        var others: [(node: NodeID, status: ChannelProgress, milliseconds: UInt64)] = []
        for node in rollout.statuses.keys.sorted() where node != rollout.server.node {
            guard let status = rollout.statuses[node]?.first(where: { $0.channel == name }) else {
                continue
            }
            others.append((node, status, times[node] ?? 0))
        }
        self.others = others
    }
}

/// Every channel, with what is needed to present it to an operator.
package struct ContentOverview: Sendable {
    package let channels: [ChannelReport]
    package let own: RolloutMember
    /// Every server whose certificate is known here.
    package let servers: [NodeID: RolloutMember]
    /// This server's clock, in the format of activation times.
    package let localTime: String
    /// The same clock in milliseconds since 1970.
    package let wallMilliseconds: UInt64
    /// Whether `content.hours` allows downloads from other sites now.
    let isWithinHours: Bool
    /// The age of the centre's latest heartbeat; nil if none has arrived.
    package let heartbeatAge: Duration?

    /// The number of servers in each stage of a rollout in progress. Nil for other releases, and
    /// on servers that do not open stages.
    package func stageSizes(of entry: ChannelReport.Entry, in ranges: [SiteRange]) -> [Int]? {
        guard own.isCoordinator, entry.hasPendingStage else { return nil }
        var sizes = [Int](repeating: 0, count: entry.release.stages.count)
        for server in servers.values
        where ranges.contains(where: { $0.contains(site: server.site) }) {
            if let stage = server.stage(in: entry.release) { sizes[stage] += 1 }
        }
        return sizes
    }
}
