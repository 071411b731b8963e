// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Passes operators' requests to a connector's monitor, and writes its status to the mesh. The
/// active process writes the primary status record, and a standby writes the secondary one.
actor StatusReporter {
    /// The status is written at most once per tick, however often it changes.
    private static let tick = Duration.milliseconds(500)
    /// How often the status records are read, to notice another process with the same bridge name.
    private static let readInterval = Duration.seconds(5)
    private static let contestedReadInterval = Duration.seconds(1)
    private static let plausibleLagSeconds: ClosedRange<Double> = 0...1e9

    private let monitor: Monitor
    private let mesh: MeshSession
    private let started = ContinuousClock.now
    private var nextRead = ContinuousClock.now
    private var watch: StatusWatch = StatusWatch()
    private var claim: StatusClaim  // Decides which status record to write, and when.

    init(monitor: Monitor, mesh: MeshSession) {
        self.monitor = monitor
        self.mesh = mesh
        claim = StatusClaim(instance: monitor.reading.status.instance)
    }

    /// Restores the previous process's status and requests. The connector must not start earlier.
    func load() async throws {
        try await mesh.require([])  // Checks only the bridge's own namespace.
        guard let previous = try await refreshFromMesh() else { return }
        inheritFigures(from: previous)
        // A sink cannot measure its lag while the target that holds its progress is down. So start
        // from the last reported lag, which is a lower bound.
        if previous.lagEvents > 0, Self.plausibleLagSeconds.contains(previous.lagSeconds) {
            monitor.setLag(events: previous.lagEvents, age: .seconds(previous.lagSeconds))
        }
    }

    func run() async {
        var lastFailure: String?
        while (try? await Task.sleep(for: Self.tick)) != nil {
            monitor.countStall()  // Keeps the failure metric rising while the connector is stuck.
            do {
                try await refreshAndReportIfDue()
                lastFailure = nil
            } catch {
                if !Task.isCancelled, lastFailure != describe(error) {
                    Log.warning(monitor.name, "cannot store the status: \(describe(error))")
                }
                lastFailure = describe(error)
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

    private func refreshAndReportIfDue() async throws {
        if monitor.takeNewControls() { nextRead = .now }  // An operator's request may be waiting.
        let isWriteDue = claim.report(monitor.reading.status) != nil
        guard .now >= nextRead || isWriteDue else { return }
        let role = monitor.reading.condition.role
        let primary = try await refreshFromMesh()
        let reading = monitor.reading
        // `claim` chose the status record for `role`. If the role has changed since, do not write.
        guard reading.hasStarted, reading.condition.role == role else { return }
        if role == .standby, let primary { inheritFigures(from: primary) }
        if claim.shouldDeleteSecondary { try await write(.delete(monitor.keys.secondaryStatus)) }
        guard let status = claim.report(reading.status) else { return }
        let key = claim.slot == .primary ? monitor.keys.status : monitor.keys.secondaryStatus
        try await write(.put(key, json: status))
        claim.didWrite(status)
    }

    /// Updates `monitor` and `claim` from the status records and the control records (operators'
    /// requests, and any report of lost data, called a gap). Returns the primary status record.
    private func refreshFromMesh() async throws -> ConnectorStatus? {
        let (keys, before) = (monitor.keys, monitor.reading.condition)
        let controls = try await mesh.controls(keys)
        // A bridge of another name may hold the lock. Every connector would read every status to
        // find it, so a standby looks only while no bridge of its own name is active.
        let hasTwin: Bool = monitor.reading.site.contains {
            $0.name == before.reported.name && $0.state != .standby
        }
        let siteStatuses = try await mesh.statuses(
            under: before.role == .standby && !hasTwin ? ConnectorKeys.statusPrefix : keys.status)
        let connectorStatuses = siteStatuses.filter { $0.name == before.reported.name }
        let primary = connectorStatuses.first { $0.secondary != true }
        claim.observe(connectorStatuses, as: before.role, now: .now - started)
        let duplicate = claim.duplicate
        if let duplicate, before.reported.duplicate == nil {
            Log.warning(monitor.name, "a second bridge of this name is running: \(duplicate)")
        }
        monitor.setSite(watch.live(among: siteStatuses, now: .now - started))
        monitor.setWarning("requests", controls.unreadable.map { "cannot read the record \($0)" })
        monitor.update { condition in
            condition.reported.duplicate = duplicate
            // Keep any newer gap that the connector stored during the read.
            if condition.storedGap == before.storedGap { condition.storedGap = controls.gap }
            if condition.role != .active { condition.inherit(primary?.answers ?? []) }
            condition.receive(controls.requests)
        }
        nextRead = .now + (claim.isContested ? Self.contestedReadInterval : Self.readInterval)
        return primary
    }

    /// Copies the figures that a process cannot measure itself until it is connected.
    private func inheritFigures(from previous: ConnectorStatus) {
        monitor.setDeadLetters(previous.deadLetters)
        if let erasures = previous.erasures { monitor.setErasures(erasures) }
    }

    /// Waits for the write even if the task is cancelled. An abandoned write could arrive late, and
    /// overwrite the final status that `run` stores at shutdown.
    private func write(_ write: BatchWrite) async throws {
        try await Task { [mesh] in _ = try await mesh.write([write]) }.value
    }
}
