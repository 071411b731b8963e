// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshTrust

/// What this node remembers about its peers across restarts.
package struct SavedPeers: Sendable {
    let localState: any LocalStateStore
    let wallMilliseconds: @Sendable () -> UInt64

    package func remember(_ node: NodeID, at address: Address) throws {
        try localState.put(.address, node.array, value: Array(address.description.utf8))
    }

    package func addresses() throws -> [NodeID: Address] {
        try byNode(.address).compactMapValues { Address(String(decoding: $0, as: UTF8.self)) }
    }

    /// Stores a node's leave message; nil deletes it when the node is back.
    package func recordDeparture(of node: NodeID, message: [UInt8]?) throws {
        // Every start stores the message again, which must not change its time.
        if try localState.all(.departure, named: [node.array]).first?.value == message { return }
        var time = WireWriter()
        time.u64(wallMilliseconds())
        try localState.put(.departureTime, node.array, value: message == nil ? nil : time.bytes)
        try localState.put(.departure, node.array, value: message)
    }

    package func departures() throws -> [NodeID: [UInt8]] { try byNode(.departure) }

    /// When this node learned of each departure, in milliseconds since 1970.
    package func departureTimes() throws -> [NodeID: UInt64] {
        try byNode(.departureTime).mapValues {
            var reader = WireReader($0)
            return try reader.u64()
        }
    }

    /// Stores the last presence of a replaced node whose replacement is revoked; nil deletes it.
    package func recordSilence(of node: NodeID, last presence: [UInt8]?) throws {
        try localState.put(.silence, node.array, value: presence)
    }

    package func silences() throws -> [NodeID: [UInt8]] { try byNode(.silence) }

    /// Stores which node used an enrolment ticket, unless another node used it first.
    package func recordTicketUse(_ certificate: Certificate) throws {
        try localState.putIfAbsent(
            .ticket, certificate.ticket.serial, value: certificate.node.array)
    }

    /// The node that was the first to be seen with each ticket, by serial.
    package func firstTicketUsers() throws -> [[UInt8]: NodeID] {
        let pairs = try localState.all(.ticket).compactMap { row in
            NodeID(row.value).map { (row.name, $0) }
        }
        return Dictionary(pairs, uniquingKeysWith: { first, _ in first })
    }

    package func save(reports: [(node: NodeID, report: [UInt8], age: Duration)]) throws {
        let rows: [(name: [UInt8], value: [UInt8])] = reports.map { node, report, age in
            var writer = WireWriter()
            let ageMilliseconds = UInt64(max(0, age.nanoseconds / 1_000_000))
            let now: UInt64 = wallMilliseconds()
            writer.u64(now - min(now, ageMilliseconds))
            return (node.array, writer.bytes + report)
        }
        try localState.put(.report, rows)
    }

    package func reports() throws -> [NodeID: (bytes: [UInt8], age: Duration)] {
        let now = wallMilliseconds()
        return try byNode(.report).compactMapValues { value in
            var reader = WireReader(value)
            guard let reportedAt = try? reader.u64(), let bytes = try? reader.take(reader.left)
            else { return nil }
            return (bytes, .milliseconds(Int64(clamping: now - min(now, reportedAt))))
        }
    }

    private func byNode(_ kind: LocalStateKind) throws -> [NodeID: [UInt8]] {
        let pairs = try localState.all(kind).compactMap { row in
            NodeID(row.name).map { ($0, row.value) }
        }
        return Dictionary(pairs, uniquingKeysWith: { first, _ in first })
    }
}
