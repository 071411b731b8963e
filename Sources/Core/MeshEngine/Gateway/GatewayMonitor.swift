// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Detects a gateway (the server that carries a site's WAN traffic) that is alive but does not pass
/// data on. The article `MembershipProtocol` has the rules.
///
/// Suppose that the centre's confirmation of a write is overdue. Either the gateway or the centre
/// may be at fault, so this server dials the centre itself, as a *trial*. If the confirmation then
/// arrives, the gateway is bypassed until it recovers. Otherwise the extra link is closed.
///
/// If this server is the gateway itself, a stall starts a *search*: it dials other central servers.
struct GatewayMonitor {
    struct Observation {
        /// The neighbour that this server relies on; nil if it relies on none.
        var gateway: NodeID?
        var awaited: Set<AwaitedData> = []
        /// Whether this server has its own link to the centre.
        var hasUplink: Bool = false
        /// Whether the gateway's traffic is relayed by other neighbours, as in a large site.
        var isIndirect: Bool = false
        /// Whether this server is the gateway, and its uplink could go to another central server.
        var hasOtherCentre: Bool = false
    }

    enum NeighbourState {
        /// It has left the site or stopped, so the election ignores it anyway.
        case absent
        case unresponsive
        case responsive
        /// It is responsive, and the report that it made at this time shows no missing record.
        case inSync(Instant)
    }

    enum Event: Equatable {
        case bypassed(NodeID, AwaitedData)
        case restored(NodeID)
    }

    private struct Trial {
        let gateway: NodeID
        var awaited: Set<AwaitedData>
        /// The items that have made progress since the last step.
        var progressed: Set<AwaitedData> = []
        var hasUplink: Bool = false
    }

    private static let interval: Duration = .seconds(1)
    /// A longer gap between steps means that this process did not run, which is not the gateway's
    /// fault.
    private static let gapMax: Duration = .seconds(5)
    /// Multiplies the timeouts of a server without a direct link to the gateway. Such a server
    /// misses the gateway's signals that the WAN link is merely busy.
    private static let indirectFactor: Int = 6
    /// A search lasts this long, so that other central servers have time to notice the fault.
    private static let searchPeriod: Duration = .seconds(90)

    private var detector: StallDetector = StallDetector()
    private var gateway: NodeID?
    private var trial: Trial?
    private var searchEnd: Instant?
    private var lastStep: Instant?
    /// The minimum length of each bypass. It grows with each relapse, to prevent flapping.
    private var holdDowns: [NodeID: HoldDown] = [:]
    /// The neighbours that are bypassed, and since when.
    private(set) var bypassed: [NodeID: Instant] = [:]

    var isTryingOwnLink: Bool { trial != nil }

    var triesOtherCentres: Bool { searchEnd != nil }

    var needsOwnLink: Bool { trial != nil || !bypassed.isEmpty }

    func isDue(now: Instant) -> Bool { lastStep.map { now.since($0) >= Self.interval } ?? true }

    mutating func progressed(_ item: AwaitedData, now: Instant) {
        detector.progressed(item, now: now)
        if trial?.awaited.contains(item) == true { trial?.progressed.insert(item) }
    }

    mutating func wanIsBusy(now: Instant) { detector.wanIsBusy(now: now) }

    mutating func step(
        _ observation: Observation, neighbours: [NodeID: NeighbourState], now: Instant
    ) -> [Event] {
        let wasPaused: Bool = lastStep.map { now.since($0) > Self.gapMax } ?? false
        lastStep = now
        detector.observe(observation.awaited, now: now)
        if wasPaused || (trial == nil && observation.gateway != gateway) {
            detector.restart(now: now)
        }
        gateway = observation.gateway
        updateSearch(isPossible: observation.hasOtherCentre, now: now)
        let restored: [Event] = endBypasses(neighbours, now: now)
        if let trial {
            return restored + evaluateTrial(trial, hasUplink: observation.hasUplink, now: now)
        }
        let factor: Int = observation.isIndirect ? Self.indirectFactor : 1
        let stalled: Set<AwaitedData> = detector.stalled(factor: factor, now: now)
        if let gateway, !stalled.isEmpty { trial = Trial(gateway: gateway, awaited: stalled) }
        return restored
    }

    /// Ends a trial without bypassing the gateway, for example if it no longer claims an uplink.
    mutating func cancelTrial(of isCancelled: (NodeID) -> Bool) {
        if let trial, isCancelled(trial.gateway) { self.trial = nil }
    }

    /// Starts or ends a search. An item counts as stalled even on a busy link, since a faulty
    /// centre may fetch the same records repeatedly. After a failed search, its items are ignored
    /// (muted) for a while, so that the server does not dial continuously.
    private mutating func updateSearch(isPossible: Bool, now: Instant) {
        let stalled: Set<AwaitedData> =
            isPossible ? detector.stalled(excusingBusyWAN: false, now: now) : []
        searchEnd = stalled.isEmpty ? nil : (searchEnd ?? now.advanced(by: Self.searchPeriod))
        guard let end = searchEnd, end <= now else { return }
        for item in stalled { detector.mute(item, now: now) }
        searchEnd = nil
    }

    private mutating func evaluateTrial(_ current: Trial, hasUplink: Bool, now: Instant) -> [Event]
    {
        var next: Trial = current
        let unblocked: Set<AwaitedData> = current.awaited.filter {
            current.progressed.contains($0) || !detector.isAwaited($0)
        }
        next.progressed = []
        if hasUplink, !current.hasUplink { detector.restart(now: now) }
        next.hasUplink = hasUplink
        // If our own link has unblocked anything, the gateway was at fault. `.workingRoute` only
        // waits for the centre to be reachable, so having that link unblocks it.
        if hasUplink,
            let item = unblocked.union(current.awaited.intersection([.workingRoute])).min()
        {
            trial = nil
            bypassed[current.gateway] = now
            holdDowns[current.gateway, default: HoldDown()].failed(now: now)
            return [.bypassed(current.gateway, item)]
        }
        // Drop the items that moved without our link, and those that stall in spite of it.
        next.awaited.subtract(unblocked)
        if hasUplink {
            for item in next.awaited.intersection(detector.stalled(now: now)) {
                detector.mute(item, now: now)
                next.awaited.remove(item)
            }
        }
        trial = next.awaited.isEmpty ? nil : next
        return []
    }

    /// Ends the bypass of each neighbour that was responsive for a whole hold-down period and has
    /// caught up. A download that has begun on this server's link finishes there.
    private mutating func endBypasses(_ neighbours: [NodeID: NeighbourState], now: Instant)
        -> [Event]
    {
        var events: [Event] = []
        for (node, since) in bypassed.sorted(by: { $0.key < $1.key }) {
            switch neighbours[node] ?? .absent {
            case .absent: bypassed[node] = nil
            case .unresponsive: holdDowns[node]?.extend(now: now)
            case .responsive: break
            case .inSync(let reported):
                guard reported > since, holdDowns[node]?.isOver(now: now) == true,
                    !detector.isReceivingRelease(now: now)
                else { break }
                bypassed[node] = nil
                events.append(.restored(node))
            }
        }
        return events
    }
}
