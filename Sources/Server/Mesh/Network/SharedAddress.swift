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

/// The address that the servers of a site share: an app that knows only that one has a server as
/// long as any is there.
struct SharedAddress {
    private static let pause = Duration.milliseconds(100)
    /// The address is renewed in each such look: it has a second to live.
    private static let renewal = 3
    /// Looks after it has come here in which the segment is told, and those between later tellings:
    /// whoever had it before may have said so too.
    private static let (tellings, seldom) = (20, 10)
    /// After a start a server first hears what became of the address.
    private static let firstPause = Duration.seconds(3)
    /// A server that cannot have it leaves it to others for so long.
    private static let longPause = Duration.seconds(30)

    private let store: Store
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
    /// Since when servers that answer are not linked here.
    private var unlinked: [NodeID: ContinuousClock.Instant] = [:]
    private var complaint: String?

    /// - Parameter text: the address as the settings say it; nil where it is none.
    init?(
        _ text: String, store: Store, engine: EngineHandle, readiness: ReadinessCheck,
        clock: NodeClock, logger: Logger
    ) {
        guard let address = IPAddress(text) else { return nil }
        (self.address, self.text, self.store, self.engine) = (address, text, store, engine)
        (self.readiness, self.clock, self.logger) = (readiness, clock, logger)
        duty = AddressDuty(of: store.fleet.certificate.node)
    }

    /// Takes part until the task is cancelled.
    mutating func share() async {
        while !Task.isCancelled {
            switch duty.decide(await view(), at: clock.now) {
            case .hold:
                if hold() { break }
                await store.attempt("release the shared address") {
                    try await SiteAddresses(store: store).release(text)
                }
            case .claim:
                guard hold() else { break }
                await store.attempt("claim the shared address") {
                    try await SiteAddresses(store: store).claim(text)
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
                try SiteAddresses(store: store).holder(of: text)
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
            try SiteAddresses(store: store).all()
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

    /// Who is linked, and who has no link here and answers others all the same. Of one that was
    /// killed its link ends first, and only then is it known that it does not answer.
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
        if looks < Self.tellings || looks.isMultiple(of: Self.seldom) { interface.announce() }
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
        // Without this it goes a second later.
        try? interface.drop()
    }

    /// Says once what is wrong.
    private mutating func complain(_ why: String) {
        if complaint != why { logger.log(.addressFailed, "site.address: \(text): \(why)") }
        complaint = why
    }
}
