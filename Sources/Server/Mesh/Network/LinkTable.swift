// SPDX-License-Identifier: Apache-2.0

internal import MeshEngine
internal import MeshTransport
internal import Synchronization

/// The established connections to peers.
final class LinkTable: Sendable {
    private let connections = Mutex<[LinkID: LinkConnection]>([:])

    var isEmpty: Bool { connections.withLock { $0.isEmpty } }
    var all: [LinkConnection] { connections.withLock { Array($0.values) } }

    subscript(id: LinkID) -> LinkConnection? { connections.withLock { $0[id] } }

    func add(_ connection: LinkConnection, as id: LinkID) {
        connections.withLock { $0[id] = connection }
    }

    func remove(_ id: LinkID) -> Bool {
        connections.withLock { $0.removeValue(forKey: id) } != nil
    }
}
