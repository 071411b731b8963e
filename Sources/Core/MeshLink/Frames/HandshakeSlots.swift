// SPDX-License-Identifier: Apache-2.0

/// Limits the incoming connections that have not finished their handshake.
///
/// One address may use every free slot, because a whole fleet can be behind a load balancer. When
/// none is free, the address with the most gives one up, so a flood cannot keep other hosts out.
package struct HandshakeSlots: Sendable {
    package enum Admission: Equatable, Sendable {
        case accepted
        /// It takes the slot of this connection, which must be closed.
        case replaces(UInt64)
        case refused
    }

    private let capacity: Int
    private let rootTransfersMax: Int
    /// The source address of each connection that has a slot.
    private var hosts: [UInt64: String] = [:]
    private var rootTransfers: Set<UInt64> = []

    package init(capacity: Int, rootTransfersMax: Int) {
        self.capacity = capacity
        self.rootTransfersMax = rootTransfersMax
    }

    /// - Parameter connection: a higher number than that of any earlier connection.
    package mutating func admit(_ connection: UInt64, from host: String) -> Admission {
        if hosts.count < capacity {
            hosts[connection] = host
            return .accepted
        }
        let shares = [String: Int](hosts.values.map { ($0, 1) }, uniquingKeysWith: +)
        // The newest connection has the least work to lose.
        guard let largest = shares.values.max(), largest > shares[host, default: 0] + 1,
            let newest = hosts.filter({ shares[$0.value] == largest }).keys.max()
        else { return .refused }
        hosts[newest] = nil
        hosts[connection] = host
        return .replaces(newest)
    }

    /// Moves a connection that is being sent the root document (the mesh's trust anchor) to a
    /// separate quota, because that transfer can be slow.
    package mutating func beganRootTransfer(on connection: UInt64) {
        guard rootTransfers.count < rootTransfersMax, hosts.removeValue(forKey: connection) != nil
        else { return }
        rootTransfers.insert(connection)
    }

    /// Forgets a connection that has become a link or has closed.
    package mutating func release(_ connection: UInt64) {
        hosts[connection] = nil
        rootTransfers.remove(connection)
    }
}
