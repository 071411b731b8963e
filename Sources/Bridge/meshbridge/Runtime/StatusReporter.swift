// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Passes operators' requests to a connector's monitor, and writes its status to the mesh. The
/// active process writes the primary status record, and a standby writes the secondary one.
actor StatusReporter {
    /// Also limits how often a flapping connector writes.
    private static let tick = Duration.milliseconds(500)
    /// An idle connector reads this often, to notice a second process.
    private static let readInterval = Duration.seconds(5)
    private static let contestedReadInterval = Duration.seconds(1)

    private let monitor: Monitor
    private let mesh: MeshSession
    private let started = ContinuousClock.now
    private var nextRead = ContinuousClock.now
    private var claim: StatusClaim

    init(monitor: Monitor, mesh: MeshSession) {
        self.monitor = monitor
        self.mesh = mesh
        claim = StatusClaim(instance: monitor.reading.status.instance)
    }

    /// Restores the previous process's status and requests. The connector must not start earlier.
    func load() async throws {
        try await mesh.require([])
        guard let old = try await read() else { return }
        inherit(old)
        // A sink cannot measure its lag while the target that holds its progress is down. The last
        // reported lag is a lower bound.
        if old.lagEvents > 0, (0...1e9).contains(old.lagSeconds) {
            monitor.setLag(events: old.lagEvents, age: .seconds(old.lagSeconds))
        }
    }

    func run() async {
        var failure: String?
        while (try? await Task.sleep(for: Self.tick)) != nil {
            monitor.countStall()
            do {
                try await exchange()
                failure = nil
            } catch {
                if !Task.isCancelled, failure != describe(error) {
                    Log.warning(monitor.name, "cannot store the status: \(describe(error))")
                }
                failure = describe(error)
                try? await Task.sleep(for: .seconds(2))
            }
        }
        do {
            if let status = claim.lastReport(monitor.reading.status) {
                try await write(.put(monitor.keys.status, json: status))
            } else if claim.slot == .secondary {
                try await write(.delete(monitor.keys.secondaryStatus))
            }
        } catch { Log.warning(monitor.name, "cannot store the last status: \(describe(error))") }
    }

    private func exchange() async throws {
        if monitor.takeNewControls() { nextRead = .now }
        guard .now >= nextRead || claim.report(monitor.reading.status) != nil else { return }
        let role = monitor.reading.condition.role
        let primary = try await read()
        let reading = monitor.reading
        // If the role changed during the read, the choice of status record is out of date.
        guard reading.hasStarted, reading.condition.role == role else { return }
        if role == .standby, let primary { inherit(primary) }
        let keys = monitor.keys
        if claim.shouldDeleteSecondary { try await write(.delete(keys.secondaryStatus)) }
        guard let status = claim.report(reading.status) else { return }
        try await write(
            .put(claim.slot == .primary ? keys.status : keys.secondaryStatus, json: status))
        claim.didWrite(status)
    }

    /// Reads the requests and the status records, and returns the primary one.
    private func read() async throws -> ConnectorStatus? {
        let (keys, before) = (monitor.keys, monitor.reading.condition)
        let controls = try await mesh.controls(keys)
        let site = try await mesh.statuses(
            under: before.role == .standby ? ConnectorKeys.statusPrefix : keys.status)
        let own = site.filter { $0.name == before.reported.name }
        let primary = own.first { $0.secondary != true }
        claim.observe(own, as: before.role, now: .now - started)
        let duplicate = claim.duplicate
        if let duplicate, before.reported.duplicate == nil {
            Log.warning(monitor.name, "a second bridge of this name is running: \(duplicate)")
        }
        monitor.setSite(site)
        monitor.setWarning("requests", controls.unreadable.map { "cannot read the record \($0)" })
        monitor.update { condition in
            condition.reported.duplicate = duplicate
            // Keep any newer gap (report of lost data) that the connector stored during the read.
            if condition.storedGap == before.storedGap { condition.storedGap = controls.gap }
            if condition.role != .active { condition.inherit(primary?.answers ?? []) }
            condition.receive(controls.requests)
        }
        nextRead = .now + (claim.isContested ? Self.contestedReadInterval : Self.readInterval)
        return primary
    }

    /// Copies the figures that a process cannot measure itself until it is connected.
    private func inherit(_ old: ConnectorStatus) {
        monitor.setDeadLetters(old.deadLetters)
        if let erasures = old.erasures { monitor.setErasures(erasures) }
    }

    /// Waits for the write even if the task is cancelled. An abandoned write could arrive late, and
    /// overwrite the final status that `run` stores at shutdown.
    private func write(_ write: BatchWrite) async throws {
        try await Task { [mesh] in _ = try await mesh.write([write]) }.value
    }
}
