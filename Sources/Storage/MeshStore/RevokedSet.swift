// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshTrust
internal import Synchronization

/// The revoked nodes and tickets, held in memory because every link checks them. It only grows.
package final class RevokedSet: Sendable {
    private let state: Mutex<(nodes: Set<NodeID>, tickets: Set<[UInt8]>)>

    /// - Parameter retired: nodes whose every certificate is signed by a retired key.
    init(_ revocations: [Revocation], retired: [NodeID]) {
        state = Mutex((Set(revocations.map(\.node) + retired), Set(revocations.flatMap(\.serials))))
    }

    var isEmpty: Bool { state.withLock { $0.nodes.isEmpty } }

    package func contains(_ node: NodeID) -> Bool { state.withLock { $0.nodes.contains(node) } }

    package func contains(_ certificate: Certificate) -> Bool {
        state.withLock {
            $0.nodes.contains(certificate.node) || $0.tickets.contains(certificate.ticket.serial)
        }
    }

    /// - Returns: the revocations that name a node or a ticket that was not in the set.
    @discardableResult
    func insert(_ revocations: [Revocation]) -> [Revocation] {
        if revocations.isEmpty { return [] }
        return state.withLock { state in
            let new: [Revocation] = revocations.filter {
                !state.nodes.contains($0.node) || !state.tickets.isSuperset(of: $0.serials)
            }
            state.nodes.formUnion(new.map(\.node))
            state.tickets.formUnion(new.flatMap(\.serials))
            return new
        }
    }
}
