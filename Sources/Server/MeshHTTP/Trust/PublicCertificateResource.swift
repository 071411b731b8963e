// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshX509
internal import NIOHTTP1

/// The certificate from a public authority that a site presents to its guests.
struct PublicCertificateResource: Sendable {
    private let certificates: PublicCertificates
    private let now: Int64

    init(_ directory: TLSDirectory, site: String?) throws {
        certificates = try directory.publicCertificates(of: site)
        now = directory.now
    }

    func put(_ call: Call) async throws {
        let request = try call.request.json(
            PublicCertificateRequest.self, members: ["chain", "key", "force", "yes"])
        do {
            let certified = try CertifiedKey(chain: Array(request.chain), key: Array(request.key))
            try certified.checkDates(at: now)
            if request.force != true { try await checkNames(of: certified.certificate) }
        } catch let error as X509Error {
            throw Problem(.badBody, "\(error)")
        }
        if request.yes != true { try checkRisks(of: Array(request.chain)) }
        try await certificates.install(chain: Array(request.chain), key: Array(request.key))
    }

    private func checkRisks(of chain: [UInt8]) throws {
        let risks: [String] = PublicTrust().risks(
            of: chain, replacing: try certificates.installedChain(), at: now)
        guard !risks.isEmpty else { return }
        throw Problem(
            .badBody, risks.joined(separator: "; ") + PublicCertificateRequest.consentAdvice)
    }

    /// A till that trusts only the mesh's authority would reject the new certificate for its name.
    private func checkNames(of certificate: X509Certificate) async throws {
        let names = PublicNames(certified: certificate.subjectNames.domains)
        for published in try await certificates.meshCertificates() {
            let used: Set<String> =
                try X509Certificate.sequence(published).last?.subjectNames.domains ?? []
            guard let name = used.sorted().first(where: { names.covers($0) }) else { continue }
            throw Problem(
                .badBody,
                "the mesh's own certificate has the name \(name) too, so clients that use it and trust only tls.crt would fail; use another name, or --force"
            )
        }
    }
}

extension PublicCertificateResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/public-certificate",
            summary: "Get a site's public certificate, and which servers have confirmed it.",
            permission: .adminSocket, placement: .site,
            parameters: [.site],
            responses: [.ok()],
            handler: .task { api, call in
                let resource = try PublicCertificateResource(api.tls.directory, site: call.site)
                return try .json(try await resource.certificates.status())
            }),
        Route(
            .PUT, "/v1/public-certificate",
            summary: "Send a public certificate and its key to the servers of a site.",
            permission: .adminSocket, placement: .site,
            parameters: [.site],
            body: .json(
                .object(
                    required: [
                        "chain": .text("The certificate and then its issuers, as DER in Base64."),
                        "key": .text("The private key, as PEM in Base64."),
                    ],
                    optional: [
                        "force": .flag("Take over names of the mesh's own certificates."),
                        "yes": .flag("Accept that phones reject it, or that it is a step back."),
                    ])),
            responses: [.done],
            handler: .action { api, call in
                try await PublicCertificateResource(api.tls.directory, site: call.site).put(call)
            }),
        Route(
            .DELETE, "/v1/public-certificate",
            summary: "Make the servers of a site stop presenting its public certificate.",
            permission: .adminSocket, placement: .site,
            parameters: [.site],
            responses: [.done],
            handler: .action { api, call in
                let resource = try PublicCertificateResource(api.tls.directory, site: call.site)
                try await resource.certificates.remove()
            }),
    ]
}
