// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient
import MeshCore
import Synchronization

/// Publishes which erasures (permanent removals of records) a sink has applied to its target, so
/// that `meshctl erasures` can show where copies remain.
///
/// A receipt is a mesh record that states this for one scope. The sink's saved feed progress has
/// the same value, so a restarted process or a standby can write any missing receipts.
final class ErasureReceipts: Sendable {
    private static let erasuresEntry = "erasures"
    private static let interval = Duration.milliseconds(500)

    private struct State {
        var receipts: [String: String] = [:]  // Keyed by scope.
        var hasChanged = false
    }

    private let selection: SinkSelection
    private let mesh: MeshSession
    private let monitor: Monitor
    private let bridge: String
    private let state = Mutex(State())

    init(filter: FeedFilter, mesh: MeshSession, monitor: Monitor) {
        selection = SinkSelection(namespaces: filter.namespaces, sites: filter.sites)
        (self.mesh, self.monitor, bridge) = (mesh, monitor, monitor.reading.status.bridge)
        monitor.setErasures(selection)
    }

    func load(_ progress: FeedProgress) {
        let receipts: [String: String] = progress.scopes.compactMapValues { $0[Self.erasuresEntry] }
        state.withLock { $0 = State(receipts: receipts, hasChanged: true) }
        let unselected: [Scope] = progress.scopes.keys.compactMap { Scope($0) }.filter {
            let site: String? = if case .site(let name) = $0.audience { name } else { nil }
            return !selection.selects($0.namespace, site: site)
        }
        var reported: SinkSelection = selection
        reported.former = Set(unselected.map(\.namespace)).sorted()
        monitor.setErasures(reported)
    }

    /// The target must have confirmed the update's events, except those given to `markRefused`.
    func advance(by update: FeedProgressUpdate) {
        state.withLock { state in
            for (scope, entries) in update.scopes {
                guard let receipt = entries[Self.erasuresEntry] else { continue }
                state.receipts[scope] = receipt
                state.hasChanged = true
            }
        }
    }

    /// Records that the target refused an erasure. Await this before advancing the feed position.
    func markRefused(_ event: FeedEvent) async throws {
        guard let key = refusalKey(of: event) else { return }
        try await mesh.write([.put(key, Array(event.scope.utf8), type: "text/plain")])
    }

    func markDelivered(_ event: FeedEvent) async throws {
        guard let key = refusalKey(of: event), try await mesh.value(key) != nil else { return }
        try await mesh.write([.delete(key)])
    }

    private func refusalKey(of event: FeedEvent) -> String? {
        guard event.type == .erasure, event.key == nil else { return nil }
        return SinkSelection.refusalPrefix(connector: monitor.name) + "\(event.id)/\(bridge)"
    }

    /// Stores changed receipts until the task is cancelled.
    func run() async {
        var isFailing = false
        while (try? await Task.sleep(for: Self.interval)) != nil {
            guard state.withLock({ exchange(&$0.hasChanged, with: false) }) else { continue }
            do {
                try await store(state.withLock { $0.receipts })
                isFailing = false
            } catch {
                state.withLock { $0.hasChanged = true }
                if !isFailing, !Task.isCancelled {
                    Log.warning(monitor.name, "cannot confirm erasures: \(describe(error))")
                }
                isFailing = true
            }
        }
    }

    private func store(_ receipts: [String: String]) async throws {
        let prefix = SinkSelection.receiptPrefix(bridge: bridge, connector: monitor.name)
        var stored: [String: String] = [:]
        for record in try await mesh.records(under: prefix) {
            let scope = String(record.key.dropFirst(prefix.count))
            stored[scope] = String(decoding: record.body, as: UTF8.self)
        }
        let obsoleteScopes: [String] = stored.keys.filter { receipts[$0] == nil }
        var writes: [BatchWrite] = obsoleteScopes.map { .delete(prefix + $0) }
        for (scope, receipt) in receipts where stored[scope] != receipt {
            writes.append(.put(prefix + scope, Array(receipt.utf8), type: "text/plain"))
        }
        try await mesh.write(writes)
    }
}
