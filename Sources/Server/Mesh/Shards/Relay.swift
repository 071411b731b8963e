// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshLink
internal import MeshTransport
internal import MeshTrust
internal import Synchronization

/// Multiplexes remote calls between central servers over their links, bypassing the engine.
final class Relay: Sendable {
    /// Serves a call. It takes the target site, the topic, and whether the caller is of this site.
    typealias Acceptor = @Sendable (RelayCall, String, String, Bool) -> Task<Void, Never>

    static let callsMax = 256

    private struct Key: Hashable {
        let call: UInt64
        let isIncoming: Bool
    }

    private struct Link {
        let connection: LinkConnection
        let peer: Certificate
        var calls: [Key: (inlet: RelayCall.Inlet, task: Task<Void, Never>?)] = [:]
    }

    private let links = Mutex<[LinkID: Link]>([:])
    private let lastCall = Atomic<UInt64>(0)

    /// Call this only for a link between two central members.
    func linkUp(_ connection: LinkConnection, _ peer: Certificate) {
        links.withLock { $0[LinkID(connection.number)] = Link(connection: connection, peer: peer) }
    }

    func linkDown(_ id: LinkID) {
        guard let link = links.withLock({ $0.removeValue(forKey: id) }) else { return }
        for (inlet, task) in link.calls.values {
            inlet.finish("the link closed")
            task?.cancel()
        }
    }

    /// Calls a server of `site`: directly, or else through this site's gateway.
    func open(_ topic: String, at site: String, gateway: NodeID?) throws -> RelayCall {
        let id = links.withLock { links in
            links.filter { $0.value.peer.ticket.site == site }.keys.max()
                ?? links.filter { $0.value.peer.node == gateway }.keys.max()
        }
        guard let id else { throw RelayFailure("none of its servers is linked") }
        let key = Key(call: lastCall.add(1, ordering: .relaxed).newValue, isIncoming: false)
        guard let call = register(key, on: id) else {
            throw RelayFailure("its link has \(Self.callsMax) open calls, which is the limit")
        }
        transmit(.open(site: site, topic: topic), key, on: id)
        return call
    }

    private func register(_ key: Key, on id: LinkID) -> RelayCall? {
        let call = RelayCall { [self] body in
            // A call is closed once, by whichever end comes first.
            if case .close = body, !end(key, on: id, failure: "") { return }
            transmit(body, key, on: id)
        }
        let isRegistered = links.withLock { links in
            guard links[id]?.calls.count ?? .max < Self.callsMax else { return false }
            links[id]?.calls[key] = (call.inlet, nil)
            return true
        }
        return isRegistered ? call : nil
    }

    private func transmit(_ body: RelayFrame.Body, _ key: Key, on id: LinkID) {
        let frame = RelayFrame(call: key.call, isReply: key.isIncoming, body)
        links.withLock { $0[id]?.connection }?.send([LinkMessage.relay(frame).encoded])
    }

    /// - Returns: whether the call was open.
    @discardableResult
    private func end(_ key: Key, on id: LinkID, failure: String) -> Bool {
        guard let (inlet, task) = links.withLock({ $0[id]?.calls.removeValue(forKey: key) }) else {
            return false
        }
        inlet.finish(failure)
        task?.cancel()
        return true
    }

    /// - Returns: false if the peer has broken the protocol, or is not a central server.
    func receive(_ bytes: [UInt8], on id: LinkID, home: String, accept: Acceptor) -> Bool {
        guard case .relay(let frame) = try? LinkMessage(decoding: bytes) else { return false }
        let key = Key(call: frame.call, isIncoming: !frame.isReply)
        let found = links.withLock { links in
            links[id].map { (site: $0.peer.ticket.site, inlet: $0.calls[key]?.inlet) }
        }
        guard let (peerSite, inlet) = found else { return false }
        switch frame.body {
        case .open(let site, let topic):
            guard inlet == nil else { return false }
            guard let call = register(key, on: id) else {
                transmit(.close(failure: "it has too many open calls"), key, on: id)
                return true
            }
            let task = accept(call, site, topic, peerSite == home)
            links.withLock { $0[id]?.calls[key]?.task = task }
        case .data(let bytes, let isLast): return inlet?.deliver(bytes, isLast: isLast) ?? true
        case .credit: inlet?.credit()
        case .close(let failure): end(key, on: id, failure: failure)
        }
        return true
    }
}
