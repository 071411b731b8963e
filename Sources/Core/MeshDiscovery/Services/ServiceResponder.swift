// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The API endpoint that a server advertises to clients on its network segment.
package struct OfferedService: Hashable, Sendable {
    /// The server's display name.
    package let server: String
    package let site: String
    /// Makes the advertised names unique on the segment.
    package let node: NodeID
    package let port: UInt16
    package let addresses: [IPAddress]
    /// Whether the port uses TLS.
    package let isEncrypted: Bool

    package init(
        server: String, site: String, node: NodeID, port: UInt16, addresses: [IPAddress],
        isEncrypted: Bool = false
    ) {
        (self.server, self.site, self.node) = (server, site, node)
        (self.port, self.addresses, self.isEncrypted) = (port, addresses, isEncrypted)
    }
}

/// A DNS-SD responder for multicast DNS (RFC 6763, RFC 6762), which lets clients find a server
/// without a configured address. The article `ServiceDiscovery` lists the omitted features.
package struct ServiceResponder: Sendable {
    /// The service type that clients browse for.
    package static let type = DNSName(dotted: "_holdfast._tcp.local")
    private static let types = DNSName(dotted: "_services._dns-sd._udp.local")
    package static let port: UInt16 = 5353
    /// The times to live of host records and of other records, in seconds (RFC 6762, §10).
    private static let (hostSeconds, serviceSeconds): (UInt32, UInt32) = (120, 4500)

    package enum Effect: Hashable, Sendable {
        /// Multicast after a delay, which avoids collisions with other responders.
        case multicast([UInt8], after: Duration)
        case reply([UInt8])
    }

    private var service: OfferedService?
    /// When each record was last multicast in a response.
    private var lastMulticast: [DNSRecord: Instant] = [:]

    package init() {}

    /// Replaces the advertised service; nil stops advertising. The previous records are withdrawn.
    package mutating func offer(_ next: OfferedService?, at now: Instant) -> [Effect] {
        guard next != service else { return [] }
        var effects: [Effect] = []
        if let old = service { effects.append(goodbye(old)) }
        service = next
        guard let next else { return effects }
        lastMulticast = [:]
        let message = DNSResponse.encode(records(next))
        // Announce twice, a second apart, because datagrams can be lost (§8.3).
        return effects + [
            .multicast(message, after: .zero), .multicast(message, after: .seconds(1)),
        ]
    }

    private func goodbye(_ old: OfferedService) -> Effect {
        // The record that lists the service type stays, because other servers may offer it too.
        let expired = records(old).filter { $0.name != Self.types }.map {
            DNSRecord(name: $0.name, data: $0.data, ttl: 0)
        }
        return .multicast(DNSResponse.encode(expired), after: .zero)
    }

    /// Handles a datagram from the segment.
    ///
    /// - Parameter port: its source port. A query from a port other than 5353 gets a unicast reply.
    package mutating func receive(
        _ bytes: [UInt8], from port: UInt16, at now: Instant
    ) -> [Effect] {
        guard let service, let query = DNSQuery(decoding: bytes) else { return [] }
        let all = records(service)
        let answers = all.filter { record in
            query.questions.contains { record.answers($0) } && !isKnown(record, to: query)
        }
        guard !answers.isEmpty else { return [] }
        // A client that finds the service will need its host and addresses next.
        let isService = answers.contains { if case .address = $0.data { false } else { true } }
        let additional =
            isService ? all.filter { !answers.contains($0) && $0.name != Self.types } : []
        guard port == Self.port else {
            guard query.questions.count == 1 else { return [] }
            return [.reply(DNSResponse.encode(to: query, answers, additional: additional))]
        }
        // Records that were multicast within the last second are not repeated (§6).
        guard
            answers.contains(where: {
                lastMulticast[$0].map { now.since($0) >= .seconds(1) } ?? true
            })
        else { return [] }
        for record in answers { lastMulticast[record] = now }
        // §6 asks for a delay of 20 to 120 ms. The node ID serves as the random number.
        let delay = Duration.milliseconds(20 + Int(service.node.array[0]) % 100)
        return [.multicast(DNSResponse.encode(answers, additional: additional), after: delay)]
    }

    /// Known-answer suppression: the querier has the record with at least half its TTL left (§7.1).
    private func isKnown(_ record: DNSRecord, to query: DNSQuery) -> Bool {
        guard case .pointer(let target) = record.data else { return false }
        return query.knownAnswers.contains {
            $0.name == record.name && $0.target == target && $0.seconds >= record.ttl / 2
        }
    }

    /// The `.local` host name of a server.
    package static func host(of node: NodeID) -> String { host(ofID: node.description) }

    /// The same, for a node ID in hexadecimal.
    package static func host(ofID id: String) -> String { "holdfast-\(idPrefix(ofID: id)).local" }

    private static func idPrefix(ofID id: String) -> Substring { id.prefix(8) }

    private func records(_ service: OfferedService) -> [DNSRecord] {
        let idPrefix = Self.idPrefix(ofID: service.node.description)
        // Server names are unique only within a mesh, and two meshes may share a segment.
        // A DNS label has at most 63 bytes, of which the space takes one.
        let label = "\(service.server.prefix(62 - idPrefix.count)) \(idPrefix)"
        let instance = DNSName([label] + Self.type.labels)
        let host = DNSName(dotted: Self.host(of: service.node))
        let texts =
            ["txtvers=1", "site=\(service.site)", "server=\(service.server)"]
            + (service.isEncrypted ? ["tls=1"] : [])
        return [
            DNSRecord(name: Self.types, data: .pointer(Self.type), ttl: Self.serviceSeconds),
            DNSRecord(name: Self.type, data: .pointer(instance), ttl: Self.serviceSeconds),
            DNSRecord(
                name: instance, data: .service(host: host, port: service.port),
                ttl: Self.hostSeconds),
            DNSRecord(name: instance, data: .texts(texts), ttl: Self.serviceSeconds),
        ]
            + service.addresses.prefix(8).map {
                DNSRecord(name: host, data: .address($0), ttl: Self.hostSeconds)
            }
    }
}
