// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshMembership
import MeshTesting
import Testing

@testable import MeshEngine

private func at(_ seconds: Int) -> Instant { Instant(nanoseconds: Int64(seconds) * 1_000_000_000) }

/// A hold-down keeps a failed server out of the gateway role for a time, to prevent flapping.
@Suite struct `A hold-down` {
    @Test func `doubles with each relapse, up to a limit, and is forgotten after a quiet time`() {
        var holdDown = HoldDown()
        var now = 0
        for period in [30, 60, 120, 240, 480, 900, 900] {
            for _ in 0..<3 { holdDown.failed(now: at(now)) }
            #expect(!holdDown.isOver(now: at(now + period - 1)))
            now += period
            #expect(holdDown.isOver(now: at(now)))
        }
        // After 900 s without a failure, the period is 30 s again.
        holdDown.failed(now: at(now + 900))
        #expect(holdDown.isOver(now: at(now + 930)))
    }
}

/// `Uplink` decides whether a server announces that it can carry its site's traffic to the centre.
@Suite struct `An uplink` {
    private var uplink = Uplink()

    private mutating func state(
        _ second: Int, hasLink: Bool = false, needsLink: Bool = true
    ) -> Presence.WAN {
        uplink.checkIngestDelay(now: at(second))
        return uplink.state(hasLink: hasLink, needsLink: needsLink, now: at(second))
    }

    @Test mutating func `breaks after three seconds without a link, and recovers with one`() {
        #expect(state(0) == .untried)
        #expect(state(3) == .untried)
        #expect(state(4) == .broken)
        // The failure at second 4 bars the server from the gateway role for 30 s.
        #expect(!uplink.mayBeGatewayAgain(now: at(33)))
        #expect(uplink.mayBeGatewayAgain(now: at(34)))
        #expect(state(500, needsLink: false) == .broken)
        #expect(state(501, hasLink: true) == .linked)
    }

    @Test mutating func `is not broken where no link is needed`() {
        for second in 0..<100 { #expect(state(second, needsLink: false) == .untried) }
    }

    @Test mutating func `is broken by a store that falls behind, although it makes progress`() {
        for _ in 0..<100 { uplink.ingestSubmitted() }
        for second in 0...15 {
            #expect(state(second, hasLink: true) == .linked)
            uplink.ingestCompleted()
        }
        // The last message has now waited for more than 15 s, which starts a hold-down of 30 s.
        #expect(state(16, hasLink: true) == .broken)
        for _ in 16..<100 { uplink.ingestCompleted() }
        #expect(state(45, hasLink: true) == .broken)
        #expect(state(46, hasLink: true) == .linked)
    }

    @Test mutating func `is not broken by a queue that is never empty but moves`() {
        for _ in 0..<5 { uplink.ingestSubmitted() }
        for second in 0..<100 {
            #expect(state(second, hasLink: true) == .linked)
            uplink.ingestSubmitted()
            uplink.ingestCompleted()
        }
    }
}

/// A server awaits data through its site's gateway, such as new prices or the centre's confirmation
/// of its orders. If nothing arrives, the server tries its own link to the centre, and bypasses the
/// gateway if that helps.
///
/// The tests step a `GatewayMonitor` once a second. Records count as stalled after more than 12 s
/// without progress. The first step starts that timer, so the server dials in the 14th step.
@Suite struct `A server behind a gateway` {
    private static let gateway: NodeID = TestMesh.bytes(1, 1)
    private static let orders = AwaitedData.upload(
        LogName(
            scope: Scope("orders@site/s1")!,
            author: Author(node: gateway, generation: WriterGeneration(1))))
    private static let prices = AwaitedData.download(Scope("prices@all")!)
    private static let release = AwaitedData.release(TestMesh.bytes(2, 2))

    private var monitor = GatewayMonitor()
    private var observation = GatewayMonitor.Observation(gateway: Self.gateway)
    private var gatewayState: (Instant) -> GatewayMonitor.NeighbourState = { .inSync($0) }
    private var events: [GatewayMonitor.Event] = []
    private var now = 0

    /// Returns the number of seconds for which the server wanted a link of its own.
    @discardableResult
    private mutating func run(
        _ seconds: Int, each: (inout GatewayMonitor, Instant) -> Void = { _, _ in }
    ) -> Int {
        var secondsOnOwnLink = 0
        for _ in 0..<seconds {
            now += 1
            each(&monitor, at(now))
            events += monitor.step(
                observation, neighbours: [Self.gateway: gatewayState(at(now))], now: at(now))
            if monitor.needsOwnLink { secondsOnOwnLink += 1 }
        }
        return secondsOnOwnLink
    }

    private mutating func stallAndBypass(_ item: AwaitedData = Self.orders) {
        (observation.awaited, observation.hasUplink) = ([item], false)
        while !monitor.isTryingOwnLink { run(1) }
        (observation.awaited, observation.hasUplink) = ([], true)
        run(1)
    }

    @Test(arguments: [
        (orders, 12), (prices, 12), (release, 20), (.workingRoute, 12), (.centreReport, 12),
    ])
    mutating func `dials when awaited data stalls, and bypasses if that helps`(
        item: AwaitedData, timeout: Int
    ) {
        observation.awaited = [item]
        #expect(run(timeout + 1) == 0)
        #expect(run(1) == 1)
        #expect(events.isEmpty)
        observation.hasUplink = true
        run(1) { $0.progressed(item, now: $1) }
        #expect(events == [.bypassed(Self.gateway, item)])
        #expect(!monitor.isTryingOwnLink)
    }

    @Test mutating func `waits as long as the awaited data makes progress`() {
        observation.awaited = [Self.orders]
        #expect(run(1000) { $0.progressed(Self.orders, now: $1) } == 0)
    }

    @Test mutating func `does not take one scope's progress for another's`() {
        observation.awaited = [Self.orders, Self.prices]
        #expect(run(14) { $0.progressed(Self.prices, now: $1) } == 1)
    }

    @Test mutating func `waits for a saturated link, but not for ever`() {
        observation.awaited = [Self.orders]
        #expect(run(300) { $0.wanIsBusy(now: $1) } == 0)
        #expect(run(20) { $0.wanIsBusy(now: $1) } > 0)
    }

    @Test mutating func `does not count the time for which its process was suspended`() {
        observation.awaited = [Self.orders]
        run(1)
        now += 600
        #expect(run(12) == 0)
    }

    @Test mutating func `seldom holds a second link to a centre that is itself at fault`() {
        (observation.awaited, observation.hasUplink) = ([Self.orders], true)
        #expect((1...200).contains(run(86_400)))
        #expect(events.isEmpty)
    }

    @Test mutating func `notices a new stall while ignoring one that its own link did not cure`() {
        (observation.awaited, observation.hasUplink) = ([Self.orders], true)
        run(60)
        #expect(!monitor.isTryingOwnLink)
        observation.awaited.insert(Self.prices)
        #expect(run(14) == 1)
    }

    @Test mutating func `blames nobody when the data moves before its own dial succeeds`() {
        observation.awaited = [Self.orders]
        #expect(run(100) > 80)
        observation.awaited = []
        #expect(run(1) == 0)
        #expect(events.isEmpty)
    }

    @Test mutating func `ends a bypass after a hold-down that each relapse doubles`() {
        for period in [30, 60, 120] {
            stallAndBypass()
            // The bypass ends in the last step of the period, so that step needs no link.
            #expect(run(period) == period - 1)
            #expect(events.last == .restored(Self.gateway))
        }
    }

    @Test mutating func `ends a bypass only once the gateway reports being in sync again`() {
        stallAndBypass()
        for insufficient in [
            GatewayMonitor.NeighbourState.responsive, .inSync(at(1)), .unresponsive,
        ] {
            gatewayState = { _ in insufficient }
            #expect(run(1000) == 1000)
        }
        gatewayState = { .inSync($0) }
        // The bypass ends in the 30th step, when the hold-down of 30 s is over.
        #expect(run(30) == 29)
    }

    @Test mutating func `finishes a download before it ends a bypass`() {
        stallAndBypass(Self.release)
        (observation.gateway, observation.awaited) = (nil, [Self.release])
        #expect(run(1000) { $0.progressed(Self.release, now: $1) } == 1000)
        observation.awaited = []
        #expect(run(1) == 0)
    }

    @Test mutating func `ends a bypass if the download stalls on its own link too`() {
        stallAndBypass(Self.release)
        (observation.gateway, observation.awaited) = (nil, [Self.release])
        // The bypass lasts only for the hold-down, which ends in the 30th step.
        #expect(run(1000) == 29)
    }

    @Test mutating func `seldom searches among central servers that all fail`() {
        // A search dials other central servers for 90 s. Only a few searches may happen in a day.
        observation = .init(awaited: [Self.orders], hasUplink: true, hasOtherCentre: true)
        var seconds = 0
        run(86_400) { monitor, _ in seconds += monitor.triesOtherCentres ? 1 : 0 }
        #expect((90...1000).contains(seconds))
    }
}
