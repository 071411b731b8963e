// SPDX-License-Identifier: Apache-2.0

import MeshTrust
import MeshX509

/// Chooses the domains of a new TLS authority. They leave room for later sites, because widening
/// them means a visit to every device.
struct AuthorityPlan {
    /// No public website has a name under these.
    static let privateDomains: [String] = [
        "localhost", "local", "internal", "home.arpa", "lan", "corp", "home", "test", "example",
    ]
    /// Registries sell the names below these labels, as in `co.uk`.
    private static let registryLabels: Set<Substring> = [
        "ac", "biz", "co", "com", "edu", "go", "gob", "gov", "ltd", "me", "ne", "net", "or", "org",
        "plc",
    ]

    private static let heading: String = "TLS authority for "

    let constraints: NameSet
    /// The domains of the hosts that the file's `domains` do not cover.
    let assumed: [String]

    init(for file: FleetFile) throws {
        try self.init(domains: file.domains, hosts: file.sites.values.flatMap(\.hosts))
    }

    /// Covers the `hosts`, and those of every declared site.
    init(for fleet: FleetState, domains: [String] = [], hosts: [String] = []) throws {
        let declared: [String] = try FleetMemory(fleet).sites.flatMap {
            (site: String) -> Set<String> in
            try SiteNames(declared: fleet.declared("site", for: .site(site))).hosts.domains
        }
        try self.init(domains: domains, hosts: hosts + declared)
    }

    private init(domains: [String], hosts all: [String]) throws {
        let stated = try NameSet(checking: Self.privateDomains + domains)
        let hosts = try NameSet(checking: all.filter { !SubjectAltName.endsInNumber($0) })
        let outside: Set<String> = hosts.subtracting(hosts.permitted(by: stated)).domains
        assumed = Set(outside.map(Self.domain)).sorted()
        constraints = stated.union(try NameSet(checking: assumed))
    }

    /// Only a fleet file creates the authority, and only with tickets, because another copy of the
    /// key directory may have the one that the devices trust.
    func creation(in mesh: ManagedMesh) async throws -> [FleetStep] {
        let keys: KeyDirectory = mesh.keys
        guard CertificateSigner.isAvailable, !keys.hasFile("tls.key"), !keys.hasFile("tls.crt")
        else { return [] }
        let subject: String = Self.heading + constraints.entries.joined(separator: " ")
        let warnings: [String] = assumed.map {
            "for 20 years, the TLS authority may certify all of \($0); state your own 'domains'"
        }
        let risk: String =
            "the mesh has a TLS authority already, and its devices will refuse a second one; copy tls.crt and tls.key to \(keys.path)"
        let risks: [String] = try await Self.exists(in: mesh) ? [risk] : []
        return [
            FleetStep(.add, [subject], risks: risks, warnings: warnings) {
                _ = try TLSAuthority(keys, plan: self)
                Console.report("created a TLS authority; clients must trust \(keys.path)/tls.crt")
            }
        ]
    }

    /// Compares a file with the authority that exists, which `apply` cannot change.
    static func warnings(about file: FleetFile, in keys: KeyDirectory) throws -> [FleetFileError] {
        guard CertificateSigner.isAvailable, keys.hasFile("tls.crt") else { return [] }
        let rules = TicketCertificates(authority: try TLSAuthority.certificate(in: keys))
        let names: NameSet = rules.authority.profile.names
        var reasons: [String] = names.subtracting(names.wellFormed).entries.map {
            "rustls rejects the TLS authority for its malformed name \($0) (see: meshctl site reissue-authority --help)"
        }
        if let refusal = rules.refusal(of: try NameSet(checking: file.domains)) {
            reasons.append(refusal)
        }
        return reasons.map { FleetFileError($0, line: file.domainsLine ?? file.level.line) }
    }

    /// Only the members' certificates show an authority that 0.4.0 created.
    private static func exists(in mesh: ManagedMesh) async throws -> Bool {
        for revision in mesh.memory.revisions
        where revision.isComplete || revision.origin != mesh.origin {
            if revision.plan.contains(where: { $0.hasPrefix("+ \(heading)") }) { return true }
        }
        return try await CertificateSection(observing: mesh)?.hasTicketCertificate() ?? false
    }

    private static func domain(of host: String) -> String {
        let labels: [Substring] = host.split(separator: ".")
        let isUnderRegistry: Bool = labels.dropLast().last.map(registryLabels.contains) == true
        return labels.suffix(isUnderRegistry ? 3 : 2).joined(separator: ".")
    }
}
