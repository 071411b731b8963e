// SPDX-License-Identifier: Apache-2.0

import MeshReplication
import MeshTrust
import MeshX509

/// Adds settings, a TLS key and its certificate to the tickets of declared sites.
struct TicketProvisioner {
    let folder: KeyDirectory
    let declared: DeclaredSites

    func provision(_ files: [TicketFile]) throws -> [TicketFile] {
        guard files.contains(where: { declared.contains($0.ticket.site) }) else { return files }
        let signer: CertificateSigner? = try signer()
        var warnings: Set<String> = []
        defer { for warning in warnings.sorted() { Console.warn(warning) } }
        return try files.map { plain in
            let ticket: Ticket = plain.ticket
            guard declared.contains(ticket.site) else { return plain }
            let provisioning = Provisioning(
                changes: declared.changes(for: ticket),
                tls: try signer.map {
                    try tls(for: ticket.node, at: ticket.site, from: $0, warnings: &warnings)
                } ?? [])
            guard provisioning.encoded.count <= Provisioning.byteCountMax else {
                throw Failure(
                    "the settings of \(ticket.site)/\(ticket.node) are too large for a ticket")
            }
            var file: TicketFile = plain
            file.provisioning = provisioning
            return file
        }
    }

    func tls(
        for node: String, at site: String, from signer: CertificateSigner,
        warnings: inout Set<String>
    ) throws -> [UInt8] {
        let rules = TicketCertificates(authority: signer.certificate)
        let names = try SiteNames(declared: declared.state.declared("site", for: .site(site)))
        if let warning = rules.shortfall(for: names) { warnings.insert(warning) }
        let shared: NameSet = SiteNames.sharedAddress(of: node, at: site) {
            declared.state.declared(RemoteSettings.topic, for: $0)
        }
        return try signer.issue(
            try rules.profile(for: names, shared: shared),
            named: TicketCertificates.commonName(site: site, node: node),
            validity: try rules.validity(now: Int64(SigningClock.now / 1000))
        ).pem
    }

    private func signer() throws -> CertificateSigner? {
        guard CertificateSigner.isAvailable else {
            Console.warn(
                "this program was built without TLS, so the tickets have no certificates")
            return nil
        }
        guard folder.hasFile("tls.key") else {
            Console.warn("\(folder.path) lacks tls.key, so the tickets have no certificates")
            return nil
        }
        return try TLSAuthority.signer(in: folder)
    }
}
