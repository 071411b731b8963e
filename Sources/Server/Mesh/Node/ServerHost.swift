// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshEngine
internal import MeshRuntime
internal import MeshTrust

/// Performs the runtime's effects on real sockets and files.
struct ServerHost: NodeHost {
    let network: NodeNetwork
    let identity: IdentityUpdater
    let fleet: FleetRecorder
    let departure: DepartureState
    let rejections: RejectionMonitor
    let logger: Logger
    let unsent = SendBuffer()

    func send(_ messages: [[UInt8]], on link: LinkID) {
        unsent.add(messages, for: link, to: network.links)
    }

    func flush() { unsent.flush(to: network.links) }

    func close(_ link: LinkID, reason: CloseReason) {
        flush()
        network.links.close(link, reason: reason)
    }

    func dial(_ address: Address, avoiding avoided: Set<NodeID>) {
        network.dial(address, avoiding: avoided)
    }

    func open(_ tunnel: TunnelEnd) { network.tunnels.open(tunnel) }

    func deliver(_ event: TunnelEvent, to tunnel: TunnelID) {
        network.tunnels.deliver(event, to: tunnel)
    }

    func send(datagram: [UInt8], to address: Address) { network.send(datagram, to: address) }

    func sendBeacon(counter: UInt64) { network.sendBeacon(counter: counter) }

    func save(_ change: DirectoryChange) {
        switch change {
        case .secret(let bytes): identity.receive(secret: bytes)
        case .approval(let bytes): identity.receive(approval: bytes)
        case .escrowAddress(let address): identity.save(escrowAddress: address)
        case .fleet(let receipt, let seeds): fleet.add(receipt, seeds)
        }
    }

    func report(_ event: RuntimeEvent) {
        switch event {
        case .notice(.forgery(let peer, let kind, let cause), _):
            rejections.record(cause, from: peer.ticket.fullName, isFault: !kind.dependsOnRootKeys)
        case .notice(let notice, let link):
            let metadata: Logger.Metadata = link.map { ["link.id": "\($0.number)"] } ?? [:]
            logger.log(notice.code, "\(notice)", metadata: metadata)
        case .clockCorrected(let offset):
            logger.log(
                .clockCorrected,
                "The system clock disagrees with the peers; compensating for the offset",
                metadata: ["seconds": "\(offset.seconds)"])
        case .handOverDecided(let decision): departure.resume(with: decision)
        }
    }
}
