// SPDX-License-Identifier: Apache-2.0

internal import MeshEngine
internal import MeshTransport
internal import Synchronization

/// Joins each tunnel that ends at this server to the link that runs on it.
final class TunnelPipes: Sendable {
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
        do {
            let pipe: LinkPipe = try port.openPipe(
                isInitiator: tunnel.id.isOutgoing, reader: { self.read($0, from: tunnel.id) },
                established: { [links] in links.established($0, with: $1, through: tunnel) })
            pipes.withLock { $0[tunnel.id] = pipe }
        } catch {
            links.handshakeFailed(host: nil, error: nil, reason: "\(error)")
            read(nil, from: tunnel.id)
        }
    }

    func deliver(_ event: TunnelEvent, to id: TunnelID) {
        let pipe: LinkPipe? = pipes.withLock { $0[id] }
        switch event {
        case .bytes(let bytes): pipe?.write(bytes)
        case .closed: pipe?.close()
        }
    }

    private func read(_ bytes: [UInt8]?, from id: TunnelID) {
        if bytes == nil { pipes.withLock { $0[id] = nil } }
        engine.post(.tunnel(id, bytes.map(TunnelEvent.bytes) ?? .closed))
    }
}
