// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Runs all connectors of a configuration until it is cancelled, and reloads it on request.
///
/// A connector is a sink (`SinkRunner`) or a source (`SourceRunner`). Each has its own task, so a
/// failing one stalls no other. The bridge has no local state, and operators send it requests by
/// writing control records to its namespace in the mesh.
actor Bridge {
    private struct Reload { var request: ConnectorRequest? }  // A signal has no request.

    private static let pollInterval = Duration.seconds(1)

    private let path: String
    private let mesh: MeshSession
    private let instance = UUID().uuidString
    private let monitors = MonitorList()
    private let databases: SharedDatabases = SharedDatabases()
    private let reloads = AsyncStream.makeStream(
        of: Reload.self, bufferingPolicy: .bufferingNewest(16))
    private var settings: BridgeSettings
    private var tasks: [String: Task<Void, any Error>] = [:]
    private var slotSurvey: Task<Void, any Error>?
    private var controlRecords: [String: Data] = [:]
    private var lastResponse: ConnectorRequest.Answer?
    private var removalReview: Task<Void, Never>?

    init(_ settings: BridgeSettings, path: String, mesh: MeshSession) {
        self.settings = settings
        self.path = path
        self.mesh = mesh
    }

    func requestReload() { reloads.continuation.yield(Reload()) }

    func run() async throws {
        await startConnectors()
        reviewRemovals(retiring: false)
        try await withThrowingTaskGroup(of: Void.self) { group in
            if let (host, port) = settings.metrics {
                let page = MetricsPage(monitors: monitors)
                group.addTask { try await page.serve(host, port: port) }
            }
            group.addTask { await self.poll() }
            group.addTask { await self.serveReloads() }
            try await group.next()
            group.cancelAll()
        }
    }

    private func serveReloads() async {
        for await next in reloads.stream {
            var failure: String?
            do {
                try await reload()
                Log.info(settings.name, "reloaded \(path)")
            } catch {
                if Task.isCancelled { break }
                failure = describe(error)
                Log.warning(settings.name, "the old settings remain in use: \(describe(error))")
            }
            if let request = next.request {
                lastResponse = ConnectorRequest.Answer(id: request.id, refusal: failure)
            }
            let responses = lastResponse.map { [$0] }
            for monitor in monitors.all {
                monitor.update {
                    ($0.reported.reloadError, $0.reported.answers) = (failure, responses)
                }
            }
        }
        await stopConnectors(except: [])
    }

    private func reload() async throws {
        let new = try BridgeSettings(path: path)
        let plan = try ReloadPlan(from: settings, to: new)
        let session = try MeshSession(new)
        if plan.changesServers || !session.hasToken(of: mesh) {
            _ = try await session.identify()
            try await session.require([])  // Checks only the bridge's own namespace.
        }
        await stopConnectors(except: plan.unchanged)
        if plan.changesServers || !session.hasToken(of: mesh) { mesh.adopt(session) }
        settings = new
        reviewRemovals(retiring: true)
        for monitor in monitors.all { monitor.endPause() }
        await startConnectors()
    }

    private func startConnectors() async {
        await databases.configure(settings.sources)
        let info = ProcessInfo.processInfo
        let process = "\(info.hostName), process \(info.processIdentifier)"
        var all = monitors.all.filter { tasks[$0.name] != nil }
        for connector in ConnectorTask.all(of: settings, mesh: mesh) {
            let monitor = connector.monitor
            guard tasks[monitor.name] == nil else { continue }
            monitor.update { ($0.reported.instance, $0.reported.process) = (instance, process) }
            tasks[monitor.name] = Task { try await connector.run(databases: databases) }
            all.append(monitor)
        }
        monitors.all = all
        let survey = SlotSurvey(settings.sources)
        slotSurvey = Task { [all] in try await survey.watch(mesh: mesh, monitors: all) }
    }

    private func stopConnectors(except unchanged: Set<String>) async {
        removalReview?.cancel()
        slotSurvey?.cancel()  // It is not awaited, because a host may keep it waiting.
        let ending = tasks.filter { !unchanged.contains($0.key) }
        for task in ending.values { task.cancel() }
        for (name, task) in ending {
            _ = await task.result
            tasks[name] = nil
        }
    }

    private func poll() async {
        await repeating("serve requests") {
            try await fetchControls()
            return true
        }
    }

    /// Repeats `work` while it returns true or fails, and logs each new failure.
    private func repeating(_ purpose: String, _ work: () async throws -> Bool) async {
        var failure: String?
        repeat {
            do {
                guard try await work() else { return }
                failure = nil
            } catch {
                if !Task.isCancelled, failure != describe(error) {
                    Log.warning(settings.name, "cannot \(purpose): \(describe(error))")
                }
                failure = describe(error)
            }
        } while (try? await Task.sleep(for: Self.pollInterval)) != nil
    }

    /// Polls the control records, whose keys all start with the key of the reload request. A new
    /// process obeys the last reload request, which may have been made after it read its settings.
    private func fetchControls() async throws {
        let reloadKey = ConnectorKeys.reload(bridge: settings.name)
        let records = try await mesh.records(under: reloadKey)
        let old = controlRecords
        controlRecords = Dictionary(records.map { ($0.key, $0.body) }) { $1 }
        guard controlRecords != old else { return }
        for monitor in monitors.all { monitor.noteNewControls() }
        guard let body = controlRecords[reloadKey], body != old[reloadKey] else { return }
        let request = try MeshJSON.decode(ConnectorRequest.self, from: body)
        reloads.continuation.yield(Reload(request: request))
    }

    /// Looks for connectors that are no longer configured, at the start and after each reload.
    private func reviewRemovals(retiring: Bool) {
        let removed = RemovedConnectors(settings: settings, instance: instance, mesh: mesh)
        removalReview = Task {
            await repeating("review removed connectors") {
                try await removed.review(retiring: retiring)
                return false
            }
        }
    }
}
