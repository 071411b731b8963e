// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshIndex
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// Accepts an operator's signed changes to groups, seeds and declarations, and reports which
/// servers have applied them. Each server publishes what it has applied in a `FleetReceipt`.
package struct FleetRegistry: Sendable {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let sources: FleetSources
    /// Makes the check of a change's predecessors and its write one step.
    private let submissions: AsyncSemaphore = AsyncSemaphore(permits: 1)

    /// - Returns: whether it is new here.
    package func submit(_ encoded: [UInt8]) async throws -> Bool {
        let root = store.identity.root
        let change: FleetChange
        do throws(TrustError) { change = try FleetChange(decoding: encoded, root: root) } catch {
            throw MeshError(
                .fleetChangeRefused,
                "the change is not signed by an operator of this mesh: \(error)"
            )
        }
        guard change.isValid(under: root) else {
            throw MeshError(.fleetChangeRefused, "the change is signed by a retired key")
        }
        let request = try store.fleetConfig.request(for: change)
        return try await submissions.withPermit {
            guard store.fleetConfig.state.succession(of: change.setting).admits(change) else {
                throw MeshError(
                    .changeConflict,
                    "another change of \(change.setting.register) came first; this one was not stored, so run the command again"
                )
            }
            do { _ = try await writer.write(request) } catch StoreError.refused(.exists) {
                return false
            }
            return true
        }
    }

    /// All changes, and the progress of every member. Reads the database.
    package func overview() async throws -> FleetChangesView {
        let state = store.fleetConfig.state
        let members = try await FleetSnapshot(sources).servers.filter(\.facts.isMember)
        let changes = state.changes.sorted {
            ($0.value.created, $0.key) < ($1.value.created, $1.key)
        }
        return FleetChangesView(
            changes: changes.map { Hex.encode($0.value.encoded) },
            servers: try members.map { try progress(of: $0, state) })
    }

    private func progress(
        of server: FleetSnapshot.Server, _ state: FleetState
    ) throws -> FleetChangesView.Server {
        let ticket = server.certificate.ticket
        let expected = FleetReceipt(state, site: ticket.site)
        let receipt = try store.fleetConfig.receipt(of: server.certificate)
        let isVisible = store.fleetConfig.certificate.allows(
            .read, CopyCodec.statusScope(at: ticket.site))
        func status(_ version: KeyPath<FleetReceipt, Digest>) -> FleetChangesView.Status {
            if expected[keyPath: version] == .zero { return .applied }
            if receipt?[keyPath: version] == expected[keyPath: version] { return .applied }
            return isVisible ? .pending : .unknown
        }
        let isWaiting = status(\.seeds) == .applied && receipt?.keepsPreviousSeeds == true
        var view = FleetChangesView.Server(
            site: ticket.site, node: ticket.node, role: ticket.isCentral ? "central" : "edge",
            supported: true, groups: server.certificate.groups, ticketGroups: ticket.groups,
            groupsStatus: status(\.groups), seedsStatus: isWaiting ? .unreached : status(\.seeds))
        let settings: SettingsReceipt = try StatusRecords(writer).value(
            of: server.certificate.node, at: ticket.site)
        if settings.version == SettingsReceipt.version(of: state.settings(of: server.certificate)) {
            view.settingsStatus = FleetChangesView.Status(rawValue: settings.state.rawValue)
            view.settingsReason = settings.reason
        } else {
            view.settingsStatus = isVisible ? .pending : .unknown
        }
        return view
    }
}
