// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshCore
internal import MeshHealth
internal import MeshStore
internal import MeshTrust

/// Lists the TLS certificates that the sites' servers have published, for renewal at the centre.
package struct TLSDirectory: Sendable {
    let sources: FleetSources
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    /// Seconds since 1970, by the clock that this server's peers agree on.
    package var now: Int64 { Int64(store.nowMs / 1000) }

    package var own: TLSRecords { TLSRecords(writer: writer, site: store.site) }

    package func records(of site: String?) throws -> TLSRecords {
        if let site { try ScopeResolver(store: store).requireHeld(site: site) }
        return TLSRecords(writer: writer, site: site ?? store.site)
    }

    package var ownPublicCertificates: PublicCertificates {
        PublicCertificates(sources: sources, records: own)
    }

    package func publicCertificates(of site: String?) throws -> PublicCertificates {
        PublicCertificates(sources: sources, records: try records(of: site))
    }

    /// One page of the certificates that current members have published. Reads the database, but
    /// not the renewals that were issued for those certificates.
    package func page(after: String?, limit: Int) async throws -> TLSCertificatesView {
        guard store.fleetConfig.certificate.ticket.isCentral else {
            throw MeshError(.forbidden, "only a central server knows every site; run this there")
        }
        let servers: [FleetSnapshot.Server] = try await FleetSnapshot(sources).servers
        let members: [String: [Certificate]] = Dictionary(
            grouping: servers.filter(\.facts.isMember).map(\.certificate), by: \.ticket.site)
        let revoked: [(ticket: Ticket, time: UInt64)] = try revocations(among: servers)
        let reader: Certificate = store.fleetConfig.certificate
        let remaining: [TLSRecords] = members.keys.filter { $0 > after ?? "" }.sorted()
            .map { TLSRecords(writer: writer, site: $0) }.filter { reader.allows(.read, $0.scope) }
        let sites: [TLSCertificatesView.Site] = try remaining.prefix(limit).map {
            try Self.site($0, members: members[$0.site] ?? [], revoked: revoked)
        }
        return TLSCertificatesView(
            nowMs: store.nowMs, sites: sites,
            next: remaining.count > sites.count ? sites.last?.site : nil)
    }

    /// The revoked servers, the most recent last.
    private func revocations(among servers: [FleetSnapshot.Server]) throws
        -> [(ticket: Ticket, time: UInt64)]
    {
        let all: [Revocation] = try store.allRevocations()
        let byNode: [NodeID: [Revocation]] = Dictionary(grouping: all, by: \.node)
        var revoked: [(ticket: Ticket, time: UInt64)] = []
        for server in servers where store.revoked.contains(server.certificate) {
            let ticket: Ticket = server.certificate.ticket
            let own: [Revocation] =
                byNode[server.certificate.node] ?? all.filter { $0.serials.contains(ticket.serial) }
            if let time = own.map(\.created).min() { revoked.append((ticket, time)) }
        }
        return revoked.sorted { $0.time < $1.time }
    }

    private static func site(
        _ records: TLSRecords, members: [Certificate], revoked: [(ticket: Ticket, time: UInt64)]
    ) throws -> TLSCertificatesView.Site {
        var view = TLSCertificatesView.Site(site: records.site)
        view.centre = members.compactMap(\.ticket.shard?.centre).first
        view.servers = try members.map { member in
            TLSCertificatesView.Server(
                node: member.ticket.node,
                certificates: try records.certificates(of: member.node).map { Data($0) },
                hasHttpsUrl: try records.advertisesHTTPS(member.node))
        }
        // The shards of a centre may share its certificate.
        let appSite: String = view.centre ?? records.site
        if let (ticket, time) = revoked.last(where: { $0.ticket.defaultSite == appSite }) {
            view.lastRevocation = .init(server: ticket.fullName, createdMs: time)
        }
        return view
    }
}
