// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import Logging
internal import MeshCore
internal import MeshDiscovery
internal import MeshReplication
internal import MeshStore
internal import MeshTransport
internal import MeshTrust

/// Runs the failover of a site's floating IP address, so that an application which knows only that
/// address reaches a server as long as any is running.
///
/// Each poll asks `SharedAddressElection` what to do. The holder adds the address to an interface
/// with a short lifetime and keeps renewing it, so the address disappears if the process dies.
struct SharedAddress {
    private static let pollInterval = Duration.milliseconds(100)
    /// The address expires a second after its last renewal.
    private static let pollsPerRenewal = 3
    /// A new holder announces the address at each of its first polls and less often afterwards,
    /// because the previous holder may still have been announcing it too.
    private static let (burstPolls, announcePeriod) = (20, 10)
    /// How long a server waits to learn the true state, after its start or after losing a link.
    private static let settlingTime = Duration.seconds(3)
    /// After failing to configure the address, a server leaves it to others for this long.
    private static let failureBackoff = Duration.seconds(30)

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private var records: SiteAddresses { SiteAddresses(writer: writer) }
    private let engine: EngineHandle
    private let readiness: ReadinessCheck
    private let clock: any NodeClock
    private let logger: Logger
    private let address: IPAddress
    private let text: String
    private var election: SharedAddressElection
    private var assigned: InterfaceAddress?
    private var polls = 0
    private var barredUntil: Duration
    /// When each server that is alive was first seen without a link to this one.
    private var unlinkedSince: [NodeID: Duration] = [:]
    private var lastFailure: String?

    init?(
        _ text: String, writer: StoreWriter, engine: EngineHandle, readiness: ReadinessCheck,
        clock: any NodeClock, logger: Logger
    ) {
        guard let address = IPAddress(text) else { return nil }
        (self.address, self.text, self.writer, self.engine) = (address, text, writer, engine)
        (self.readiness, self.clock, self.logger) = (readiness, clock, logger)
        election = SharedAddressElection(of: writer.reader.fleetConfig.certificate.node)
        barredUntil = clock.uptime + Self.settlingTime
    }

    /// Takes part in the election until the task is cancelled.
    mutating func run() async {
        while !Task.isCancelled {
            switch election.decide(await view(), at: clock.now) {
            case .hold:
                if hold() { break }
                await store.attempt("release the shared address") {
                    try await records.release(text)
                }
            case .claim:
                guard hold() else { break }
                await store.attempt("claim the shared address") { try await records.claim(text) }
            case .release: release()
            }
            try? await clock.sleep(for: Self.pollInterval)
        }
        release()
    }

    private mutating func view() async -> SharedAddressElection.View {
        let own = store.fleetConfig.certificate.node
        let holder =
            store.attempt("read the holder of the shared address") { try records.holder(of: text) }
            ?? nil
        let isBarred = clock.uptime < barredUntil
        if holder == own {
            return SharedAddressElection.View(
                holder: own, reachable: [own], isReady: true, isIneligible: isBarred)
        }
        let present = present(await engine.neighbours())
        if let holder, present.contains(holder) {
            return SharedAddressElection.View(holder: holder, reachable: present, isReady: true)
        }
        let addresses = store.attempt("read the site's addresses") { try records.all() }
        let members = (addresses ?? [:]).filter { _, advertised in
            advertised.urls.contains {
                $0.hasPrefix("http://\(text):") || $0.hasPrefix("https://\(text):")
            }
        }
        return SharedAddressElection.View(
            holder: holder, reachable: present.intersection(members.keys).union([own]),
            isReady: await readiness.unreadyReason() == nil, isIneligible: isBarred)
    }

    /// The live neighbours. One that has lost its link is left out for `settlingTime`, because it
    /// may have been killed, which the failure detector notices only later.
    private mutating func present(_ neighbours: Neighbours) -> Set<NodeID> {
        let now = clock.uptime
        unlinkedSince = unlinkedSince.filter { neighbours.alive.contains($0.key) }
        for node in neighbours.linked { unlinkedSince[node] = nil }
        for node in neighbours.alive.subtracting(neighbours.linked) {
            unlinkedSince[node] = unlinkedSince[node] ?? now
        }
        let steady = unlinkedSince.filter { now - $0.value > Self.settlingTime }.keys
        return neighbours.linked.intersection(neighbours.alive).union(steady)
    }

    /// - Returns: whether the host has the address.
    private mutating func hold() -> Bool {
        guard let interface = assigned ?? InterfaceAddress(address) else {
            return cannotHold("no interface of this host is in that network")
        }
        if assigned == nil || polls.isMultiple(of: Self.pollsPerRenewal) {
            do throws(InterfaceAddress.Refused) { try interface.renew() } catch {
                let reason = String(cString: strerror(error.code))
                return cannotHold("\(reason) (CAP_NET_ADMIN and CAP_NET_RAW are required)")
            }
        }
        if assigned == nil {
            (assigned, polls, lastFailure) = (interface, 0, nil)
            logger.log(
                .addressTaken, "Acquired the site's shared address",
                metadata: ["address": "\(text)"])
        }
        if polls < Self.burstPolls || polls.isMultiple(of: Self.announcePeriod) {
            interface.announce()
        }
        polls += 1
        return true
    }

    private mutating func cannotHold(_ reason: String) -> Bool {
        (assigned, barredUntil) = (nil, clock.uptime + Self.failureBackoff)
        if lastFailure != reason { logger.log(.addressFailed, "site.address: \(text): \(reason)") }
        lastFailure = reason
        return false
    }

    private mutating func release() {
        guard let interface = assigned else { return }
        assigned = nil
        logger.log(
            .addressGiven, "Released the site's shared address",
            metadata: ["address": "\(text)"])
        // If this fails, the address expires within a second.
        try? interface.remove()
    }
}
