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
    private static let pause = Duration.milliseconds(100)
    /// The address expires a second after its last renewal.
    private static let renewal = 3
    /// A new holder announces the address at each of its first polls and less often afterwards,
    /// because the previous holder may still have been announcing it too.
    private static let (burstPolls, announcePeriod) = (20, 10)
    /// How long a server waits to learn the true state, after its start or after losing a link.
    private static let firstPause = Duration.seconds(3)
    /// After failing to configure the address, a server leaves it to others for this long.
    private static let longPause = Duration.seconds(30)

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let engine: EngineHandle
    private let readiness: ReadinessCheck
    private let clock: NodeClock
    private let logger: Logger
    private let address: IPAddress
    private let text: String
    private var duty: AddressDuty
    private var held: InterfaceAddress?
    private var looks = 0
    private var barredUntil = ContinuousClock.now + firstPause
    /// When each server that is alive was first seen without a link to this one.
    private var unlinked: [NodeID: ContinuousClock.Instant] = [:]
    private var complaint: String?

    /// Returns nil if `text` is not an IP address.
    init?(
        _ text: String, writer: StoreWriter, engine: EngineHandle, readiness: ReadinessCheck,
        clock: NodeClock, logger: Logger
    ) {
        guard let address = IPAddress(text) else { return nil }
        (self.address, self.text, self.writer, self.engine) = (address, text, writer, engine)
        (self.readiness, self.clock, self.logger) = (readiness, clock, logger)
        duty = AddressDuty(of: writer.reader.fleet.certificate.node)
    }

    /// Takes part in the election until the task is cancelled.
    mutating func share() async {
        while !Task.isCancelled {
            switch duty.decide(await view(), at: clock.now) {
            case .hold:
                if hold() { break }
                await store.attempt("release the shared address") {
                    try await SiteAddresses(writer: writer).release(text)
                }
            case .claim:
                guard hold() else { break }
                await store.attempt("claim the shared address") {
                    try await SiteAddresses(writer: writer).claim(text)
                }
            case .leave: leave()
            }
            try? await Task.sleep(for: Self.pause)
        }
        leave()
    }

    private mutating func view() async -> AddressDuty.View {
        let own = store.fleet.certificate.node
        let holder =
            store.attempt("read the holder of the shared address") {
                try SiteAddresses(writer: writer).holder(of: text)
            } ?? nil
        let isBarred = ContinuousClock.now < barredUntil
        if holder == own {
            return AddressDuty.View(
                holder: own, present: [own], isReady: true, isBarred: isBarred)
        }
        let present = present(await engine.neighbours())
        if let holder, present.contains(holder) {
            return AddressDuty.View(holder: holder, present: present, isReady: true)
        }
        let addresses = store.attempt("read the site's addresses") {
            try SiteAddresses(writer: writer).all()
        }
        let members = (addresses ?? [:]).filter { _, said in
            said.urls.contains {
                $0.hasPrefix("http://\(text):") || $0.hasPrefix("https://\(text):")
            }
        }
        return AddressDuty.View(
            holder: holder, present: present.intersection(members.keys).union([own]),
            isReady: await readiness.obstacle() == nil, isBarred: isBarred)
    }

    /// The live neighbours. One without a link counts only after `settlingTime`, because a killed
    /// server's link closes before the failure detector notices that it is dead.
    private mutating func present(_ neighbours: Neighbours) -> Set<NodeID> {
        let now = ContinuousClock.now
        unlinked = unlinked.filter { neighbours.alive.contains($0.key) }
        for node in neighbours.linked { unlinked[node] = nil }
        for node in neighbours.alive.subtracting(neighbours.linked) {
            unlinked[node] = unlinked[node] ?? now
        }
        let steady = unlinked.filter { now - $0.value > Self.firstPause }.keys
        return neighbours.linked.intersection(neighbours.alive).union(steady)
    }

    /// - Returns: whether the host has the address.
    private mutating func hold() -> Bool {
        let interface = held ?? InterfaceAddress(address)
        guard let interface else {
            return cannotHold("no interface of this host is in that network")
        }
        if held == nil || looks.isMultiple(of: Self.renewal) {
            do throws(InterfaceAddress.Refused) { try interface.renew() } catch {
                let why = String(cString: strerror(error.code))
                return cannotHold("\(why) (CAP_NET_ADMIN and CAP_NET_RAW are required)")
            }
        }
        if held == nil {
            (held, looks, complaint) = (interface, 0, nil)
            logger.log(
                .addressTaken, "Acquired the site's shared address",
                metadata: ["address": "\(text)"])
        }
        if looks < Self.burstPolls || looks.isMultiple(of: Self.announcePeriod) {
            interface.announce()
        }
        looks += 1
        return true
    }

    private mutating func cannotHold(_ why: String) -> Bool {
        (held, barredUntil) = (nil, .now + Self.longPause)
        complain(why)
        return false
    }

    private mutating func leave() {
        guard let interface = held else { return }
        held = nil
        logger.log(
            .addressGiven, "Released the site's shared address",
            metadata: ["address": "\(text)"])
        // If this fails, the address expires within a second.
        try? interface.drop()
    }

    /// Logs a failure unless it repeats the previous one.
    private mutating func complain(_ why: String) {
        if complaint != why { logger.log(.addressFailed, "site.address: \(text): \(why)") }
        complaint = why
    }
}
