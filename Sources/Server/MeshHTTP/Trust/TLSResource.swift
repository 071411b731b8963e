// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshX509
internal import NIOHTTP1

/// The TLS certificates of the fleet, and their renewals.
struct TLSResource: Sendable {
    private static let sitesMax: Int = 200

    let directory: TLSDirectory

    func list(_ call: Call) async throws -> Response {
        let limit: Int = try call.limit(in: 1...Self.sitesMax) ?? Self.sitesMax
        var view = try await directory.page(after: call.request.parameter("after"), limit: limit)
        view.sites = try view.sites.map(addingRenewals)
        return try .json(view)
    }

    func post(_ call: Call) async throws {
        let records: TLSRecords = try directory.records(of: call.site)
        let view = try call.request.json(TLSRenewalView.self, members: ["certificate", "renewal"])
        do {
            let original = try X509Certificate(der: Array(view.certificate))
            let renewal = try Renewal(decoding: Array(view.renewal), of: original)
            try await records.setRenewal(renewal.encoded, of: original.fingerprint)
        } catch let error as X509Error {
            throw Problem(.badBody, "\(error)")
        }
    }

    private func addingRenewals(to site: TLSCertificatesView.Site) throws
        -> TLSCertificatesView.Site
    {
        var site: TLSCertificatesView.Site = site
        let records: TLSRecords = try directory.records(of: site.site)
        // The caller receives an unreadable certificate too, and reports it.
        let fingerprints: [[UInt8]] = site.servers.compactMap(\.certificates).compactMap {
            try? X509Certificate(der: Array($0)).fingerprint
        }
        site.renewals = try Set(fingerprints).flatMap(records.renewals).map { Data($0) }
        return site
    }

    /// Merges the shards' pages up to the earliest `next`, so that the next page skips no site.
    private static func merge(_ gather: ScatterGather) async throws -> Response {
        let parts = try await gather.parts(TLSCertificatesView.self)
        let next: String? = parts.byShard.values.compactMap(\.next).min()
        let sites: [TLSCertificatesView.Site] = parts.owned(\.sites, site: \.site)
            .filter { $0.site <= next ?? $0.site }.sorted { $0.site < $1.site }
        return try .json(TLSCertificatesView(nowMs: parts.local.nowMs, sites: sites, next: next))
    }
}

extension TLSResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/tls-certificates",
            summary: "List the servers' TLS certificates and their renewals, by site.",
            permission: .adminSocket, placement: .allShards { try await merge($0) },
            parameters: [
                .query("after", "`next` of the previous page.", schema: .anyText),
                .query(
                    "limit", "The most sites of each shard.",
                    schema: .integer(in: 1...sitesMax)),
            ],
            responses: [.ok()],
            handler: .task { try await $0.tls.list($1) }),
        Route(
            .POST, "/v1/tls-renewals",
            summary: "Send a renewed TLS certificate to the servers of a site.",
            permission: .adminSocket, placement: .site,
            parameters: [.site],
            body: .json(
                .object(required: [
                    "certificate": .text("The installed certificate, as DER in Base64."),
                    "renewal": .text("The new certificate, then its authority's, likewise."),
                ])),
            responses: [.done],
            handler: .action { try await $0.tls.post($1) }),
    ]
}
