// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshEngine
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust
internal import NIOCore

/// Runs an `Expirer` on a reader thread, gives it the engine's evidence and reports its failures.
struct ExpiryWorker: Sendable {
    private static let interval: Duration = .seconds(1)
    /// How often a server with timers asks whether its clock has been confirmed.
    private static let clockInterval: Duration = .seconds(5)
    /// A shorter failure, such as a busy moment, is no health issue.
    private static let failureGrace: Duration = .seconds(3)
    private static let saving: String = "save the progress of expiry"

    let store: Store
    let engine: EngineHandle
    let clock: NodeClock
    let logger: Logger

    /// Runs until the task is cancelled.
    ///
    /// - Parameter loop: Its timers, unlike `Task.sleep`, work under libfaketime, which tests use.
    func run(timedBy loop: any EventLoop) async {
        let (stream, tick) = AsyncStream.makeStream(
            of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let period = TimeAmount(Self.interval)
        let timer: RepeatedTask = loop.scheduleRepeatedTask(initialDelay: period, delay: period) {
            (_: RepeatedTask) -> Void in tick.yield()
        }
        defer { timer.cancel() }
        var expirer = Expirer(store) { [clock] in clock.now }
        var lastRound: Instant = clock.now
        var failingSince: Instant?
        var isReported: Bool = false
        for await _ in stream {
            let needsClock: Bool =
                expirer.hasTimers && expirer.confirmedClock == nil
                && clock.now.since(lastRound) >= Self.clockInterval
            do {
                if expirer.hasWork || needsClock {
                    lastRound = clock.now
                    try await runRound(&expirer)
                }
                failingSince = nil
            } catch {
                if failingSince == nil, !Task.isCancelled {
                    logger.log(
                        .expiryFailed, "Could not expire records; trying again.",
                        metadata: ["error": "\(error)"])
                }
                failingSince = failingSince ?? clock.now
            }
            let isFailing: Bool = clock.now.since(failingSince ?? clock.now) >= Self.failureGrace
            if isFailing != isReported { engine.post(.maintenance(.expiryFailing(isFailing))) }
            isReported = isFailing
            store.attempt(Self.saving) { try expirer.saveProgress(isStopping: false) }
        }
        store.attempt(Self.saving) { try expirer.saveProgress(isStopping: true) }
    }

    /// Works until the next tick at most, so that the evidence stays fresh.
    private func runRound(_ expirer: inout Expirer) async throws {
        let snapshot: NodeSnapshot = await engine.snapshot()
        // A node that stops has an empty snapshot.
        guard let reading = snapshot.clock else { return }
        // The servers of one site may share a wrong time, as after a power cut.
        let isTrusted: Bool =
            reading.isJudgedByCentre || store.identity.certificate.ticket.isCentral
        expirer.confirmedClock =
            isTrusted && reading.standing == .confirmed ? (reading.wall, reading.at) : nil
        let duty = ExpiryDuty(
            of: store, members: snapshot.members, exchanges: snapshot.exchanges,
            uptime: clock.uptime, now: snapshot.at)
        while !Task.isCancelled, try await expirer.step(duty) {
            if clock.now.since(snapshot.at) >= Self.interval { return }
            await Task.yield()
        }
    }
}
