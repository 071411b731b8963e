// SPDX-License-Identifier: Apache-2.0

internal import MeshEngine
internal import MeshTransport
internal import Synchronization

/// Joins each tunnel that ends at this server to the link that runs on it.
final class TunnelPipes: Sendable {
    /// A pipe closes later than its tunnel, so the engine's limit alone would not bound them.
    private static let pipesPerLinkMax: Int = 64

    private let pipes: Mutex<[TunnelID: LinkPipe]> = Mutex([:])
    private let port: LinkPort
    private let links: LinkHandler
    private let engine: EngineHandle

    init(port: LinkPort, links: LinkHandler, engine: EngineHandle) {
        self.port = port
        self.links = links
        self.engine = engine
    }

    func open(_ tunnel: TunnelEnd) {
        let open: [TunnelID] = pipes.withLock { $0.keys.filter { $0.link == tunnel.id.link } }
        guard open.count < Self.pipesPerLinkMax, !open.contains(tunnel.id) else {
            return fail(tunnel.id, "the peer reopens tunnels faster than they close")
        }
        do {
            let pipe: LinkPipe = try port.openPipe(
                isInitiator: tunnel.id.isOutgoing, reader: { self.read($0, from: tunnel.id) },
                established: { [links] in links.established($0, with: $1, through: tunnel) })
            pipes.withLock { $0[tunnel.id] = pipe }
        } catch {
            fail(tunnel.id, "\(error)")
        }
    }

    func deliver(_ event: TunnelEvent, to id: TunnelID) {
        let pipe: LinkPipe? = pipes.withLock { $0[id] }
        switch event {
        case .bytes(let bytes): pipe?.write(bytes)
        case .closed: pipe?.close()
        }
    }

    private func fail(_ id: TunnelID, _ reason: String) {
        links.handshakeFailed(host: nil, error: nil, reason: reason)
        engine.post(.tunnel(id, .closed))
    }

    private func read(_ bytes: [UInt8]?, from id: TunnelID) {
        if bytes == nil { pipes.withLock { $0[id] = nil } }
        engine.post(.tunnel(id, bytes.map(TunnelEvent.bytes) ?? .closed))
    }
}
