// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshReplication
import MeshTrust
import MeshX509

/// Signs the TLS certificate from a server's ticket again when it is due, or when the `hosts`,
/// `networks` or `site.address` of its site have changed. The new one travels as a renewal.
struct CertificateSection: FleetSection {
    private struct Update {
        let site: String
        let node: String
        let original: X509Certificate
        let latest: X509Certificate
        let profile: CertificateProfile
        let lostHosts: [String]

        /// The ways in which the update may lock clients out.
        var risks: [String] {
            var risks: [String] = lostHosts.map {
                "the certificates of \(site) lose the host \($0)"
            }
            let networks: NameSet = latest.profile.names.addresses.subtracting(latest.subjectNames)
            if !latest.profile.constrainsAddresses, profile.constrainsAddresses {
                risks.append(
                    "at \(site), clients on BoringSSL (Dart, and Holdfast's own before 0.6.0) can then use only names and the addresses in 'hosts', and need servers of 0.6.0"
                )
            } else if networks.permitted(by: profile.names) != networks {
                risks.append(
                    "the certificates of \(site) lose the addresses outside its 'networks'")
            }
            return risks
        }
    }

    private let mesh: ManagedMesh
    private var keys: KeyDirectory { mesh.keys }
    private let client: NodeClient

    init?(observing mesh: ManagedMesh) {
        guard let centre = mesh.client else { return nil }
        self.mesh = mesh
        client = centre
    }

    func export(into file: inout FleetFile) throws {
        guard CertificateSigner.isAvailable, keys.hasFile("tls.crt") else { return }
        let names: NameSet = try TLSAuthority.certificate(in: keys).profile.names.wellFormed
        let implied: NameSet = names.permitted(
            by: try NameSet(checking: AuthorityPlan.privateDomains))
        file.domains = names.subtracting(implied).domains.sorted()
    }

    func steps(toward file: FleetFile) async throws -> [FleetStep] {
        guard CertificateSigner.isAvailable, keys.hasFile("tls.crt") else {
            if mesh.servers.contains(where: { file.sites[$0.site]?.addresses.isEmpty == false }) {
                mesh.leaveUnresolved("no TLS authority here can certify the members' 'hosts'")
            }
            return []
        }
        let policy = RenewalPolicy(
            authority: try TLSAuthority.certificate(in: keys), now: Int64(SigningClock.now / 1000),
            withinDays: nil, days: nil, ignoresRevocations: false)
        var all: [Update] = []
        var warnings: Set<String> = []
        for site in try await sites() {
            let hosts: [String] = file.sites[site.site]?.hosts ?? []
            warnings.formUnion(
                site.servers.compactMap {
                    gap(on: $0, at: site.site, hosts, policy)
                })
            guard let declared = file.sites[site.site] else { continue }
            // A list that the file omits stays declared until it is pruned.
            let kept: [String: String] =
                mesh.prunes ? [:] : mesh.state.declared("site", for: .site(site.site))
            let names = try SiteNames(declared: kept.merging(declared.addresses) { $1 })
            all += try updates(at: site, toward: names, of: declared, policy, warnings: &warnings)
        }
        for warning in warnings.sorted() { mesh.leaveUnresolved(warning) }
        guard !all.isEmpty else { return [] }
        return [
            FleetStep(
                .change, all.map { "certificate \($0.site)/\($0.node)" },
                risks: Set(all.flatMap(\.risks)).sorted()
            ) {
                try await submit(all)
            }
        ]
    }

    /// Whether a member has a certificate that came with its ticket.
    func hasTicketCertificate() async throws -> Bool {
        let all: [Data] = try await sites().flatMap(\.servers).compactMap(\.certificates)
        return all.contains { (try? X509Certificate(der: Array($0)))?.isFromTicket == true }
    }

    private func sites() async throws -> [TLSCertificatesView.Site] {
        var sites: [TLSCertificatesView.Site] = []
        var after: String?
        do {
            repeat {
                let page: TLSCertificatesView = try await RenewCertificates.page(
                    after: after, from: client)
                sites += page.sites
                after = page.next
            } while after != nil
        } catch let failure as Failure {
            // A wrong clock need not hold up the rest of the file.
            mesh.leaveUnresolved("the TLS certificates were not compared: \(failure)")
        }
        return sites
    }

    /// Why a server needs a certificate that no renewal can give it.
    private func gap(
        on server: TLSCertificatesView.Server, at site: String, _ hosts: [String],
        _ policy: RenewalPolicy
    ) -> String? {
        let name: String = "\(site)/\(server.node)"
        guard let bytes = server.certificates, let own = try? X509Certificate(der: Array(bytes))
        else {
            return hosts.isEmpty
                ? nil : "the 'hosts' were not compared on \(name): it has published no certificate"
        }
        if let text = policy.replacement(of: own, on: server.node, at: site) { return text }
        let missing: [String] = hosts.filter { !X509Certificate.covers($0, der: own.der) }
        guard !own.isFromTicket, !missing.isEmpty else { return nil }
        return
            "the certificate of \(name) lacks \(missing.joined(separator: ", ")); issue another with 'meshctl site certificate \(site)'"
    }

    private func updates(
        at site: TLSCertificatesView.Site, toward names: SiteNames, of declared: FleetFile.Site,
        _ policy: RenewalPolicy, warnings: inout Set<String>
    ) throws -> [Update] {
        let rules = TicketCertificates(authority: policy.authority)
        return try site.servers.sorted { $0.node < $1.node }.compactMap { server in
            guard let bytes = server.certificates,
                let original = try? X509Certificate(der: Array(bytes)), original.isFromTicket,
                !TLSAuthority.hasReplaced(issuerOf: original, policy.authority)
            else { return nil }
            if let warning = rules.shortfall(for: names) { warnings.insert(warning) }
            let shared = sharedAddresses(of: server.node, at: site.site, declared)
            let profile: CertificateProfile = try rules.profile(
                for: names, shared: shared.wanted, renewing: original)
            let latest: X509Certificate = policy.latest(of: original, at: site)
            // Mbed TLS gains nothing from a new intermediate until the authority is reissued.
            let isOutdated: Bool =
                latest.hasCriticalConstraints && !policy.authority.hasCriticalConstraints
            guard latest.profile != profile || isOutdated || policy.isDue(latest) else {
                return nil
            }
            let numbered: [String] = declared.hosts.filter(SubjectAltName.endsInNumber)
            let held: Set<String> = latest.subjectNames.domains
            if !policy.isDue(latest), !held.isDisjoint(with: numbered.map { $0.lowercased() }) {
                warnings.insert("\(site.site) keeps its certificates until they are due")
                return nil
            }
            let installed = InstalledCertificate(
                original: original, servers: [(server.node, latest)])
            if let reason = policy.objection(to: installed, at: site) {
                warnings.insert("\(site.site)/\(server.node): \(reason)")
                return nil
            }
            return Update(
                site: site.site, node: server.node, original: original, latest: latest,
                profile: profile,
                lostHosts: latest.subjectNames.wellFormed
                    .subtracting(names.hosts.union(shared.current).union(shared.wanted)).entries)
        }
    }

    private func sharedAddresses(of node: String, at site: String, _ declared: FleetFile.Site)
        -> (current: NameSet, wanted: NameSet)
    {
        func current(_ subject: Declaration.Subject) -> [String: String] {
            mesh.state.declared(RemoteSettings.topic, for: subject)
        }
        let wanted: NameSet = SiteNames.sharedAddress(of: node, at: site) { subject in
            let level: FleetFile.Level? =
                subject == .site(site) ? declared.level : declared.servers[node]
            return (mesh.prunes ? [:] : current(subject)).merging(level?.settings ?? [:]) { $1 }
        }
        return (SiteNames.sharedAddress(of: node, at: site, settings: current), wanted)
    }

    private func submit(_ updates: [Update]) async throws {
        let signer: CertificateSigner = try TLSAuthority.signer(in: keys)
        let rules = TicketCertificates(authority: signer.certificate)
        for update in updates {
            let validity: ClosedRange<Int64> = try rules.validity(
                now: Int64(SigningClock.now / 1000), after: update.latest)
            let renewal = try Renewal(
                of: update.original, as: update.profile, validity: validity, signer: signer)
            try await client.submit(
                TLSRenewalView(
                    certificate: Data(update.original.der), renewal: Data(renewal.encoded)),
                site: update.site)
        }
    }
}
