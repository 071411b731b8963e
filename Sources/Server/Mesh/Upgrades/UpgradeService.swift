// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshIdentity
internal import MeshMembership
internal import MeshStore
internal import MeshTrust

/// Connects the host's installer to the rollout of the upgrade channel.
package struct UpgradeService: Sendable {
    private let queue: ContentQueue
    private let engine: EngineHandle
    private let clients: ClientMonitor

    package init(_ content: ContentService, _ fleet: FleetService) {
        queue = content.queue
        engine = fleet.sources.fleet.engine
        clients = fleet.sources.clients
    }

    /// A report without a phase only asks for the offer.
    ///
    /// - Throws: during a trial that locks out a local program. The installer of 0.5.0 then gives
    ///   up with this error's text, whereas of a health issue it would report only the code.
    package func checkIn(_ report: UpgradeReport) async throws -> UpgradeOffer {
        let store: StoreReader = queue.store
        let own: Certificate = store.fleetConfig.certificate
        let declared: [String: String] = store.fleetConfig.state.effective(
            "upgrades", site: own.ticket.site, node: own.ticket.node, groups: own.groups)
        let standbys: StandbyCount? = try store.leasedStore?.standbys()
        let neighbours: [Member] = await engine.snapshot().currentMembers.filter {
            $0.site == own.ticket.site
        }
        return try await queue.run { [clients] worker -> UpgradeOffer in
            var checkIn = UpgradeGate.CheckIn()
            checkIn.release = report.release.flatMap { ReleaseNumber($0) }
            checkIn.phase = report.phase.flatMap(Installation.Phase.init(rawValue:)) ?? .received
            checkIn.reason = report.reason ?? ""
            checkIn.hours = declared["hours"]
            checkIn.neighbours = Set(neighbours.map(\.node))
            checkIn.hasLiveNeighbour = neighbours.contains { $0.state == .alive }
            checkIn.hasStandby = standbys.map { $0.running > 0 || $0.expected > 0 } ?? false
            if report.phase != nil { worker.submit(.installer(checkIn)) }
            if checkIn.phase == .restoring { clients.abandonLoopbackWatch() }
            if checkIn.phase == .installing, clients.locksOutLocalProgram {
                throw MeshError(.forbidden, LoopbackWatch.failure)
            }
            let channel: ChannelRollout? = worker.rollout.channels[UpgradeGate.channel]
            let reported: Release? = checkIn.release.flatMap { channel?.catalog[$0]?.release }
            return UpgradeOffer(
                release: channel?.active?.description, isDue: channel?.isUpgradeDue ?? false,
                rootVersion: store.identity.root.version,
                isHalted: reported.flatMap { channel?.catalog.isHalted($0) })
        }
    }
}
