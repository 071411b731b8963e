// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What a server offers to apps on its segment.
package struct OfferedService: Hashable, Sendable {
    /// What people see: the server's name.
    package let server: String
    /// The server's site.
    package let site: String
    /// Tells the server's host from others of the segment.
    package let node: NodeID
    /// The port of its API.
    package let port: UInt16
    /// Where the host is reached.
    package let addresses: [IPAddress]
    /// Whether it speaks TLS.
    package let isEncrypted: Bool

    /// Describes a service.
    package init(
        server: String, site: String, node: NodeID, port: UInt16, addresses: [IPAddress],
        isEncrypted: Bool = false
    ) {
        (self.server, self.site, self.node) = (server, site, node)
        (self.port, self.addresses, self.isEncrypted) = (port, addresses, isEncrypted)
    }
}

/// Answers those who look for servers by DNS-SD over multicast (RFC 6763, RFC 6762), as phones and
/// tills do without being told an address. The article `ServiceDiscovery` says what it leaves out.
package struct ServiceResponder: Sendable {
    /// The type under which apps look.
    package static let type = DNSName(dotted: "_holdfast._tcp.local")
    private static let types = DNSName(dotted: "_services._dns-sd._udp.local")
    /// The port that all of multicast DNS uses.
    package static let port: UInt16 = 5353
    /// For how long others believe where a host is, and what there is (RFC 6762, §10).
    private static let (hostSeconds, serviceSeconds): (UInt32, UInt32) = (120, 4500)

    /// What is to be sent.
    package enum Effect: Hashable, Sendable {
        /// To all, after a while: others may answer the same.
        case tell([UInt8], after: Duration)
        /// To whoever asked, at once.
        case reply([UInt8])
    }

    private var service: OfferedService?
    /// When all heard each record last.
    private var told: [DNSRecord: Instant] = [:]

    /// Offers nothing yet.
    package init() {}

    /// Offers a service from now on, another than before, or none: whoever knows the old one hears
    /// that it is gone.
    package mutating func offer(_ next: OfferedService?, at now: Instant) -> [Effect] {
        guard next != service else { return [] }
        var effects: [Effect] = []
        if let old = service { effects.append(farewell(old)) }
        service = next
        guard let next else { return effects }
        told = [:]
        let message = DNSAnswer.encode(records(next))
        // Twice, a second apart, since datagrams are lost (§8.3).
        return effects + [.tell(message, after: .zero), .tell(message, after: .seconds(1))]
    }

    private func farewell(_ old: OfferedService) -> Effect {
        // Others may be of the type too.
        let gone = records(old).filter { $0.name != Self.types }.map {
            DNSRecord(name: $0.name, data: $0.data, seconds: 0)
        }
        return .tell(DNSAnswer.encode(gone), after: .zero)
    }

    /// Hears what somebody on the segment has sent.
    ///
    /// - Parameter port: from which it came: who asks from another than that of multicast DNS wants
    ///   an
    ///   answer for himself.
    package mutating func receive(
        _ bytes: [UInt8], from port: UInt16, at now: Instant
    ) -> [Effect] {
        guard let service, let query = DNSQuery(decoding: bytes) else { return [] }
        let all = records(service)
        let answers = all.filter { record in
            query.questions.contains { record.answers($0) } && !isKnown(record, to: query)
        }
        guard !answers.isEmpty else { return [] }
        // Whoever finds the service wants to know where it is.
        let isService = answers.contains { if case .address = $0.data { false } else { true } }
        let more = isService ? all.filter { !answers.contains($0) && $0.name != Self.types } : []
        guard port == Self.port else {
            guard query.questions.count == 1 else { return [] }
            return [.reply(DNSAnswer.encode(to: query, answers, more: more))]
        }
        // What all have heard within the last second is not said again (§6).
        guard answers.contains(where: { told[$0].map { now.since($0) >= .seconds(1) } ?? true })
        else { return [] }
        for record in answers { told[record] = now }
        let delay = Duration.milliseconds(20 + Int(service.node.array[0]) % 100)
        return [.tell(DNSAnswer.encode(answers, more: more), after: delay)]
    }

    /// Whether the asker says that he knows it, and will for a while (§7.1).
    private func isKnown(_ record: DNSRecord, to query: DNSQuery) -> Bool {
        guard case .pointer(let target) = record.data else { return false }
        return query.known.contains {
            $0.name == record.name && $0.target == target && $0.seconds >= record.seconds / 2
        }
    }

    /// The name under which a server's host is found.
    package static func host(of node: NodeID) -> String { host(ofID: node.description) }

    /// The same, for a server's identity in hexadecimal.
    package static func host(ofID id: String) -> String { "holdfast-\(mark(ofID: id)).local" }

    private static func mark(ofID id: String) -> Substring { id.prefix(8) }

    private func records(_ service: OfferedService) -> [DNSRecord] {
        let mark = Self.mark(ofID: service.node.description)
        // Names are unique in a mesh, and two meshes may share a segment.
        let label = "\(service.server.prefix(62 - mark.count)) \(mark)"
        let instance = DNSName([label] + Self.type.labels)
        let host = DNSName(dotted: Self.host(of: service.node))
        let texts =
            ["txtvers=1", "site=\(service.site)", "server=\(service.server)"]
            + (service.isEncrypted ? ["tls=1"] : [])
        return [
            DNSRecord(
                name: Self.types, data: .pointer(Self.type), seconds: Self.serviceSeconds),
            DNSRecord(name: Self.type, data: .pointer(instance), seconds: Self.serviceSeconds),
            DNSRecord(
                name: instance, data: .service(host: host, port: service.port),
                seconds: Self.hostSeconds),
            DNSRecord(name: instance, data: .texts(texts), seconds: Self.serviceSeconds),
        ]
            + service.addresses.prefix(8).map {
                DNSRecord(name: host, data: .address($0), seconds: Self.hostSeconds)
            }
    }
}
