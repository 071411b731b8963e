// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshTrust

package struct UnapprovedServer: Sendable {
    /// The certificate is verified, but not approved.
    package let certificate: Certificate
    /// The address from which it last connected.
    package internal(set) var remote: String
    /// When it first connected.
    package let since: Instant
    package internal(set) var lastHeard: Instant
}

/// The servers that have connected here and wait for approval. See `TrustDocuments`.
///
/// A copied ticket yields any number of identities, so only a few of each ticket are listed.
package struct ApprovalQueue {
    static let capacity = 64
    static let perTicketMax = 4
    /// A server that has not connected for this long is no longer listed.
    static let timeout = Duration.seconds(600)

    enum Admission { case isNew, isKnown, isFull }

    private(set) var servers: [NodeID: UnapprovedServer] = [:]

    mutating func add(_ certificate: Certificate, _ remote: String, now: Instant) -> Admission {
        if servers[certificate.node] != nil {
            servers[certificate.node]?.lastHeard = now
            servers[certificate.node]?.remote = remote
            return .isKnown
        }
        servers = servers.filter { now.since($0.value.lastHeard) < Self.timeout }
        let withSameTicket = servers.values.filter {
            $0.certificate.ticket.serial == certificate.ticket.serial
        }
        guard servers.count < Self.capacity, withSameTicket.count < Self.perTicketMax else {
            return .isFull
        }
        servers[certificate.node] = UnapprovedServer(
            certificate: certificate, remote: remote, since: now, lastHeard: now)
        return .isNew
    }

    mutating func remove(_ node: NodeID) { servers[node] = nil }

    /// The servers in the order of their first connection.
    package func waiting(_ now: Instant) -> [UnapprovedServer] {
        servers.values.filter { now.since($0.lastHeard) < Self.timeout }
            .sorted { ($0.since, $0.certificate.node) < ($1.since, $1.certificate.node) }
    }
}
