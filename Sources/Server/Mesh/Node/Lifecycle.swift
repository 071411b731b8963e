// SPDX-License-Identifier: Apache-2.0

internal import MeshRuntime
internal import Synchronization

/// Collects the reasons for which a node stops: a failure, its departure, or a restart.
final class Lifecycle: Sendable {
    /// How soon a new process has to replace this one.
    enum Urgency: Comparable {
        /// For a new mesh secret that a peer sends. Without the delay, whoever may sign new secrets
        /// (with an enrol key) could keep the whole mesh restarting.
        case afterMinimumUptime
        case now
    }

    private static let minimumUptime: Duration = .seconds(60)

    private let clock: any NodeClock
    private let restart = Mutex<Urgency?>(nil)
    private let launch: Mutex<SettingsLaunch> = Mutex(SettingsLaunch())
    private let hasLeft = Atomic<Bool>(false)
    private let firstFailure = Mutex<(any Error)?>(nil)

    init(clock: any NodeClock) { self.clock = clock }

    var failure: (any Error)? { firstFailure.withLock { $0 } }

    /// Whether a restart is due. This blocks while `restart(_:after:)` is changing files.
    var needsRestart: Bool { restart.withLock { isDue($0) } }

    /// The event loop asks this at each tick, so it never waits for the disk.
    var shouldStop: Bool {
        failure != nil || hasLeft.load(ordering: .relaxed)
            || restart.withLockIfAvailable { isDue($0) } ?? false
    }

    func fail(_ error: any Error) { firstFailure.withLock { $0 = $0 ?? error } }

    func leave() { hasLeft.store(true, ordering: .relaxed) }

    func requestRestart() { restart.withLock { $0 = .now } }

    func requestRestart(with next: SettingsLaunch) {
        launch.withLock { $0 = next }
        requestRestart()
    }

    var nextLaunch: SettingsLaunch { launch.withLock { $0 } }

    /// Does nothing while `restart(_:after:)` is changing files, so the caller has to repeat it.
    func requestRestartWithoutWaiting() { restart.withLockIfAvailable { $0 = .now } }

    /// Changes files that only a new process reads, one change at a time.
    ///
    /// - Parameter change: returns whether it has changed anything.
    func restart(_ urgency: Urgency, after change: () throws -> Bool) rethrows -> Bool {
        try restart.withLock { pending in
            guard try change() else { return false }
            pending = max(pending ?? urgency, urgency)
            return true
        }
    }

    private func isDue(_ urgency: Urgency?) -> Bool {
        urgency == .now || (urgency != nil && clock.uptime >= Self.minimumUptime)
    }
}
