// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides which addresses to dial and when, with capped and jittered backoff.
///
/// All discovery sources are used concurrently, each with its own retry policy:
/// - A seed is retried indefinitely, at an interval proportional to the length of its outage.
/// - An address that has worked before is retried indefinitely, with exponential backoff.
/// - An address that a peer advertised and that has never worked backs off much further, because
///   the peer may be lying and the host may belong to a third party.
/// - An address learnt from a beacon is retried for as long as beacons arrive from it.
///
/// All addresses except seeds share one rate limit. The caller dials what `takeDue` returns and
/// reports each result; until then, that address is not due again.
package struct DialPlan: Sendable {
    package struct Tuning: Sendable {
        /// The delay after the first failure. It doubles with each further failure.
        package var firstBackoff = Duration.seconds(1)
        package var backoffMax = Duration.seconds(30)
        /// A seed's backoff is the length of its outage divided by this, with 25 % jitter. After a
        /// minute's outage, the next dial thus follows within about two seconds.
        package var seedBackoffDivisor = 32
        /// With jitter and a lost dial, a seed that returns must still be reached within 30 s.
        package var seedBackoffMax: Duration = .seconds(15)
        /// The backoff limit for an advertised address that has never worked.
        package var advertisedBackoffMax = Duration.seconds(600)
        package var advertisedMax = 4
        /// The sustained rate limit for addresses other than seeds.
        package var dialsPerSecond: Int64 = 4
        /// The burst size of that rate limit.
        package var dialBurst: Int64 = 64
        /// The minimum time between two dials of an address learnt from a beacon.
        package var beaconBackoff = Duration.seconds(5)
        /// The minimum time between two dials of a seed that led to an unwanted node.
        package var unwantedBackoff = Duration.seconds(600)
        /// How long the node with the higher ID waits for the other to dial first.
        package var tieBreakDelay = Duration.seconds(1)
        /// The maximum number of addresses. The least recently seen one is evicted first.
        package var targetsMax = 1024

        package init() {}
    }

    /// How an address was learnt. `remembered` is from an earlier link, and `told` means advertised
    /// by a peer.
    package enum Source: String, Sendable {
        case seed, beacon, remembered, told
    }

    package struct Target: Sendable {
        package let address: Address
        package var source: Source
        /// The node last known to be at the address.
        package var node: NodeID?
        /// The number of consecutive failed dials.
        package var failures = 0
        /// When the first of those dials failed.
        var failingSince: Instant?
        package var dials = 0
        package var lastFailure: DialFailure?
        /// Recent dials that only reached a server which was already linked.
        var repeats: Int = 0
        /// The host's rank for the path to the address, where lower is better.
        var cost: Int = .max
        var nextDial: Instant
        var lastDial: Instant?
        var lastSeen: Instant
        var incarnation: Incarnation?
        var isDialling = false
        /// Whether to dial even if the node is not wanted as a peer.
        var isForced = false
        /// Whether a dial has ever led to a link.
        var hasWorked = false
        package var isSelf = false
    }

    /// The caller's decision on whether to dial a node whose address is due.
    package enum Verdict: Sendable {
        case wanted
        /// The address is skipped but stays due.
        case skip
        /// The address becomes due again after a short delay.
        case postpone
        /// The address is forgotten. A seed is instead retried rarely, because another node may
        /// take it over.
        case never
    }

    private let own: NodeID
    private let tuning: Tuning
    private var targets: [Address: Target] = [:]
    private var entropy: SeededGenerator
    /// When the rate limit's token bucket will be full again. Each dial moves this forward.
    private var bucketFullAt: Instant

    /// Creates a plan whose seeds are due immediately.
    package init(
        own: NodeID, seeds: [Address], tuning: Tuning, entropy: SeededGenerator, now: Instant
    ) {
        self.own = own
        self.tuning = tuning
        self.entropy = entropy
        bucketFullAt = now
        for seed in seeds {
            targets[seed] = Target(address: seed, source: .seed, nextDial: now, lastSeen: now)
        }
    }

    /// - Parameters:
    ///   - untested: seeds to dial now, even if the server last met there is linked or unwanted.
    ///   - isKept: whether a former seed stays known as the address of the server met there.
    package mutating func setSeeds(
        _ seeds: Set<Address>, testing untested: Set<Address>, now: Instant,
        isKept: (NodeID) -> Bool
    ) {
        for (address, target) in targets where target.source == .seed && !seeds.contains(address) {
            targets[address]?.source = .remembered
            if target.node.map(isKept) != true { targets[address] = nil }
        }
        for seed in seeds {
            if targets[seed] == nil
                || (untested.contains(seed) && targets[seed]?.isDialling != true)
            {
                targets[seed] = Target(address: seed, source: .seed, nextDial: now, lastSeen: now)
            }
            targets[seed]?.source = .seed
        }
    }

    /// All addresses in order, for status reports.
    package var known: [Target] { targets.values.sorted { $0.address < $1.address } }

    package func contains(where isMatch: (Target) -> Bool) -> Bool {
        targets.values.contains(where: isMatch)
    }

    package func knows(_ address: Address) -> Bool { targets[address] != nil }

    package func node(at address: Address) -> NodeID? { targets[address]?.node }

    package mutating func setCost(_ cost: Int, of address: Address) {
        targets[address]?.cost = cost
    }

    /// Records another node's beacon from an address on a local segment.
    package mutating func receiveBeacon(
        _ node: NodeID, _ incarnation: Incarnation, at address: Address, now: Instant
    ) {
        if var target = targets[address] {
            target.lastSeen = now
            target.isSelf = false
            // Another node has taken over the address, or the node has restarted.
            if target.node != node || target.incarnation != incarnation {
                target.node = node
                target.incarnation = incarnation
                let earliest = target.lastDial?.advanced(by: tuning.firstBackoff) ?? now
                target.nextDial = min(target.nextDial, max(now, earliest))
            }
            targets[address] = target
            return
        }
        if targets.count >= tuning.targetsMax { dropOldest() }
        let wait = own < node ? Duration.zero : tuning.tieBreakDelay
        targets[address] = Target(
            address: address, source: .beacon, node: node, nextDial: now.advanced(by: wait),
            lastSeen: now, incarnation: incarnation)
    }

    /// Adds a remembered or advertised address of a node, unless it is already known.
    package mutating func add(_ node: NodeID, at address: Address, source: Source, now: Instant) {
        guard node != own, targets[address] == nil else { return }
        if source == .told { evictAdvertised(for: node) }
        if targets.count >= tuning.targetsMax { dropOldest() }
        guard targets.count < tuning.targetsMax else { return }
        let wait = own < node ? Duration.zero : tuning.tieBreakDelay
        targets[address] = Target(
            address: address, source: source, node: node, nextDial: now.advanced(by: wait),
            lastSeen: now)
    }

    /// Shortens the backoff of a known address, because a node has announced that it listens there.
    package mutating func announced(_ node: NodeID, at address: Address, now: Instant) {
        guard node != own, var target = targets[address], target.source != .seed else { return }
        // DHCP may have given it the address of another server.
        target.node = node
        target.isSelf = false
        target.lastSeen = now
        if let last = target.lastDial {
            target.nextDial = min(target.nextDial, last.advanced(by: tuning.beaconBackoff))
        }
        targets[address] = target
    }

    /// Makes an address due immediately, even if the node is not wanted as a peer.
    package mutating func forceDial(_ node: NodeID, at address: Address, now: Instant) {
        add(node, at: address, source: .told, now: now)
        targets[address]?.node = node
        targets[address]?.isForced = true
        targets[address]?.isSelf = false
        targets[address]?.nextDial = now
    }

    /// Evicts a node's oldest advertised address if it is at the limit. Addresses that have never
    /// worked go first.
    private mutating func evictAdvertised(for node: NodeID) {
        let advertised = targets.values.filter { $0.node == node && $0.source == .told }
        guard advertised.count >= tuning.advertisedMax else { return }
        let oldest = advertised.filter { !$0.isDialling }.min { lhs, rhs in
            lhs.hasWorked == rhs.hasWorked
                ? (lhs.lastSeen, lhs.address) < (rhs.lastSeen, rhs.address)
                : !lhs.hasWorked
        }
        if let oldest { targets[oldest.address] = nil }
    }

    private mutating func dropOldest() {
        let oldest = targets.values.filter { $0.source != .seed && !$0.isDialling }
            .min { ($0.lastSeen, $0.address) < ($1.lastSeen, $1.address) }
        if let oldest { targets[oldest.address] = nil }
    }

    /// A cheap check of whether `takeDue` could return anything.
    package func mayBeDue(now: Instant) -> Bool {
        targets.values.contains { $0.nextDial <= now && !$0.isDialling && !$0.isSelf }
    }

    /// Returns the addresses to dial now, and marks them as being dialled.
    ///
    /// - Parameters:
    ///   - limit: the maximum number to return. The rest stay due.
    ///   - costs: linked nodes to dial nevertheless, at addresses that cost less than their link.
    ///   - bypassed: servers to avoid. Their seeds are still dialled, and may reach other servers.
    ///   - verdict: decides whether to dial the node last known at an address.
    package mutating func takeDue(
        now: Instant, linked: Set<NodeID>, improving costs: [NodeID: Int] = [:],
        bypassing bypassed: Set<NodeID> = [],
        atMost limit: Int = .max,
        verdict: (NodeID) -> Verdict = { _ in .wanted }
    ) -> [Address] {
        var ready: [Address] = []
        for (address, target) in targets
        where target.nextDial <= now && !target.isDialling && !target.isSelf {
            guard let node = target.node, !(target.source == .seed && bypassed.contains(node))
            else {
                ready.append(address)
                continue
            }
            if linked.contains(node), target.cost >= costs[node] ?? .min { continue }
            switch target.isForced ? .wanted : verdict(node) {
            case .wanted: ready.append(address)
            case .skip: break
            case .postpone: targets[address]?.nextDial = now.advanced(by: tuning.tieBreakDelay)
            case .never where target.source == .seed:
                let next = (target.lastDial ?? now).advanced(by: tuning.unwantedBackoff)
                if next <= now { ready.append(address) }
                targets[address]?.nextDial = max(next, now.advanced(by: tuning.tieBreakDelay))
            case .never: targets[address] = nil
            }
        }
        var due: [Address] = []
        // Forced dials go first, then the longest waiting, so the rate limit starves no address.
        let order = ready.compactMap { targets[$0] }.sorted { lhs, rhs in
            lhs.isForced == rhs.isForced
                ? (lhs.nextDial, lhs.address) < (rhs.nextDial, rhs.address) : lhs.isForced
        }
        for target in order where due.count < limit {
            let address = target.address
            // An address expires when its beacons stop, unless the dial is forced.
            if target.source == .beacon, !target.isForced, now.since(target.lastSeen) > .seconds(60)
            {
                targets[address] = nil
                continue
            }
            guard target.source == .seed || takeToken(now) else { continue }
            if now.since(target.nextDial) > tuning.backoffMax { targets[address]?.repeats = 0 }
            targets[address]?.isDialling = true
            targets[address]?.lastDial = now
            targets[address]?.dials += 1
            due.append(address)
        }
        return due
    }

    /// Takes one token from the bucket, or returns false if it is empty.
    private mutating func takeToken(_ now: Instant) -> Bool {
        let cost = Duration.nanoseconds(1_000_000_000 / tuning.dialsPerSecond)
        let next = max(bucketFullAt, now).advanced(by: cost)
        guard next.since(now) <= cost * tuning.dialBurst else { return false }
        bucketFullAt = next
        return true
    }

    /// Ends all backoff, because this host's network configuration has changed.
    package mutating func networkChanged(now: Instant) {
        for address in targets.keys.sorted() {
            guard let due = targets[address]?.nextDial else { continue }
            let soon = now.advanced(by: entropy.jittered(.milliseconds(200), by: 0.5))
            targets[address]?.nextDial = min(due, soon)
            // Addresses may have been reassigned.
            targets[address]?.isSelf = false
        }
    }

    /// Records which node a dial reached when no link resulted. The backoff is not reset.
    package mutating func recordNode(_ node: NodeID, at address: Address) {
        targets[address]?.node = node
    }

    package mutating func linked(_ address: Address, to node: NodeID, now: Instant) {
        guard var target = targets[address] else { return }
        target.isDialling = false
        target.isForced = false
        target.node = node
        target.failures = 0
        target.failingSince = nil
        target.lastFailure = nil
        target.hasWorked = true
        target.nextDial = now.advanced(by: entropy.jittered(tuning.firstBackoff, by: 0.5))
        targets[address] = target
    }

    /// Records that a dial reached a server that is already linked. Repeated dials slow down,
    /// because an overloaded centre makes all sites look for another central server at once.
    package mutating func avoided(_ node: NodeID, at address: Address, now: Instant) {
        guard let repeats = targets[address]?.repeats else { return }
        linked(address, to: node, now: now)
        let backoff: Duration = tuning.firstBackoff * min(1 + repeats / 2, 8)
        targets[address]?.repeats = repeats + 1
        targets[address]?.nextDial = now.advanced(by: entropy.jittered(backoff, by: 0.25))
    }

    /// Records that a dial failed, or that its connection closed before the link was established.
    ///
    /// - Returns: the target node if the dial was forced.
    @discardableResult
    package mutating func failed(
        _ address: Address, _ failure: DialFailure, now: Instant
    ) -> NodeID? {
        guard var target = targets[address] else { return nil }
        let forcedNode = target.isForced ? target.node : nil
        target.isDialling = false
        target.isForced = false
        target.isSelf = failure.cause == .ownAddress
        // Every network change makes a server dial its own address again, which is no outage.
        target.failures = target.isSelf ? 1 : target.failures + 1
        let followsOutage: Bool = target.lastFailure?.cause.isNetworkFailure == true
        target.lastFailure = failure
        let since = target.failingSince ?? now
        target.failingSince = since
        // A network partition can leave two servers with different mesh secrets. The next dial
        // tries an older secret and may succeed, so this failure is retried like an outage.
        let mayRecover: Bool = failure.cause == .wrongMesh && (target.hasWorked || followsOutage)
        let isDown: Bool = failure.cause.isNetworkFailure || mayRecover
        var backoff = backoff(of: target, failing: isDown ? now.since(since) : nil)
        // Beacons can be replayed, so wait `beaconBackoff` even with -25 % jitter: 1.34 × 0.75 > 1.
        if target.source == .beacon { backoff = max(backoff, tuning.beaconBackoff * 1.34) }
        target.nextDial = now.advanced(by: entropy.jittered(backoff, by: 0.25))
        targets[address] = target
        return forcedNode
    }

    /// - Parameter outage: how long the address has been unreachable; nil if a server there
    ///   responds but refuses the link.
    private func backoff(of target: Target, failing outage: Duration?) -> Duration {
        if target.source == .seed, let outage {
            return min(
                max(outage / tuning.seedBackoffDivisor, tuning.firstBackoff), tuning.seedBackoffMax)
        }
        let isUnverified = target.source == .told && !target.hasWorked
        let longest = isUnverified ? tuning.advertisedBackoffMax : tuning.backoffMax
        return min(tuning.firstBackoff * (1 << min(target.failures - 1, 10)), longest)
    }
}
