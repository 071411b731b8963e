// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshLink
internal import MeshRuntime

/// Performs the runtime's effects on the simulated network, and adds them to the trace.
struct SimulatedHost: NodeHost {
    let node: SimulatedNode
    let network: SimulatedNetwork
    let log: RunLog
    let directories: DirectoryWriter
    let observer: (Servers.Event, SimulatedNode) -> Void

    func send(_ messages: [[UInt8]], on link: LinkID) {
        for bytes in messages {
            log.trace(bytes.prefix(64))
            if bytes.first == Self.ackTag {
                observer(.sentAck(Array(bytes.dropFirst())), node)
            }
            network.send(encoded: bytes, on: link, from: node)
        }
    }

    func close(_ link: LinkID, reason: CloseReason) {
        if reason == .timedOut { log.mark(.linkLost) }
        network.close(link, at: node, reason: "\(reason)")
    }

    func dial(_ address: Address, avoiding avoided: Set<NodeID>) {
        log.trace(address.description.utf8)
        network.dial(address, avoiding: avoided, from: node)
    }

    func open(_ tunnel: TunnelEnd) { network.open(tunnel, at: node) }

    func deliver(_ event: TunnelEvent, to tunnel: TunnelID) {
        network.receive(event, from: tunnel, at: node)
    }

    func send(datagram: [UInt8], to address: Address) {
        log.trace(datagram.prefix(32))
        network.send(datagram: datagram, from: node, to: address)
    }

    func sendBeacon(counter: UInt64) { network.sendBeacon(from: node, counter: counter) }

    func save(_ change: DirectoryChange) { directories.save(change, at: node) }

    func report(_ event: RuntimeEvent) {
        switch event {
        case .notice(let notice, _): log.debug("\(node.name): \(notice)")
        case .clockCorrected: log.mark(.clockCorrected)
        case .handOverDecided(let decision): observer(.handoffDecided(decision), node)
        }
    }

    private static let ackTag: UInt8? = LinkMessage.ack([]).encoded.first
}
