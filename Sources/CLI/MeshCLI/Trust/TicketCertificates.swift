// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshCore
import MeshCrypto
import MeshTrust
import MeshX509

/// The names and addresses under which the servers of a site may serve.
struct SiteNames {
    let hosts: NameSet
    /// This has all of `local`, because a server's DNS-SD name is unknown until it joins.
    /// It has addresses only if the site declares networks, and `0.0.0.0/0` is not among them.
    let constraints: NameSet
    let declaresNetworks: Bool

    init(declared values: [String: String]) throws {
        func list(_ key: String) -> [String] {
            values[key]?.split(separator: ",").map(String.init) ?? []
        }
        let networks: [String] = list("networks")
        // Version 0.4.0 may have declared a malformed host.
        let valid: [String] = list("hosts").filter { SubjectAltName($0) != nil }
        hosts = try NameSet(checking: valid + ["localhost", "127.0.0.1", "::1"])
        declaresNetworks = !networks.isEmpty
        let isLimited: Bool = declaresNetworks && !networks.contains("0.0.0.0/0")
        constraints = try NameSet(
            checking: ["local"] + (isLimited ? hosts.entries + networks : Array(hosts.domains)))
    }

    /// The `site.address` that a server has from its own settings, or else from its site's.
    static func sharedAddress(
        of node: String, at site: String, settings: (Declaration.Subject) -> [String: String]
    ) -> NameSet {
        let subjects: [Declaration.Subject] = [.server(site: site, node: node), .site(site)]
        let text: String = subjects.compactMap { settings($0)["site.address"] }.first ?? ""
        return NameSet([String(text.prefix { $0 != "/" })])?.addresses ?? NameSet()
    }
}

/// Decides what the TLS certificate in a server's ticket says, within the limits of the authority.
struct TicketCertificates {
    /// No public server has an address in these.
    private static let privateNetworks: [String] = [
        "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12",
        "192.168.0.0/16", "fc00::/7",
    ]
    private static let lifetime: Int64 = 820 * 86_400

    let authority: X509Certificate

    private var allowsIssuers: Bool {
        if case .authority = authority.profile { true } else { false }
    }

    /// X.509 allows 64 characters, so a hash stands for long names.
    static func commonName(site: String, node: String) -> String {
        let name: String = "\(X509Certificate.ticketPrefix)\(site)/\(node)"
        return name.count <= 64
            ? name
            : X509Certificate.ticketPrefix
                + Hex.encode(Array(Blake2b.hash(Array(name.utf8)).array.prefix(16)))
    }

    /// - Parameter original: the certificate to renew. One that encloses none gets no limit that
    ///   the site has not declared, because its server and its clients may be too old for it.
    func profile(for site: SiteNames, shared: NameSet, renewing original: X509Certificate? = nil)
        throws -> CertificateProfile
    {
        let limit: NameSet = authority.profile.names
        var hosts: NameSet = site.hosts.permitted(by: limit)
        guard allowsIssuers else { return .server(hosts) }
        var names: NameSet = site.constraints
        if original == nil || original?.enclosed != nil {
            hosts = hosts.union(shared.permitted(by: limit))
            if !site.declaresNetworks {
                names = names.union(try NameSet(checking: Self.privateNetworks))
            }
            if names.addresses != NameSet() { names = names.union(hosts) }
            // As a constraint, `shop` would permit that whole top-level domain.
            let bare: Set<String> = names.domains.subtracting(["local", "localhost"])
                .filter { !$0.contains(".") }
            names = names.subtracting(try NameSet(checking: Array(bare)))
        }
        let aliases = try NameSet(checking: names.addresses.entries.flatMap(AddressName.all))
        return .issuer(names.union(aliases).permitted(by: limit), hosts: hosts)
    }

    /// The period ends after that of the `previous` certificate, so that servers prefer it.
    func validity(now: Int64, after previous: X509Certificate? = nil) throws -> ClosedRange<Int64> {
        guard (authority.notBefore...max(authority.notBefore, authority.notAfter)).contains(now)
        else {
            throw Failure(
                "the TLS authority is not valid now; check this host's clock, or run 'meshctl site reissue-authority'"
            )
        }
        let start: Int64 = now - X509Certificate.backdating
        return start...max(start + Self.lifetime, (previous?.notAfter ?? 0) + 1)
    }

    /// Explains what the authority withholds from a site; nil if it permits everything.
    func shortfall(for site: SiteNames) -> String? {
        guard !allowsIssuers else { return refusal(of: site.constraints) }
        return
            "this TLS authority does not let servers certify their own addresses, so list every address that clients use in the site's hosts (or see: meshctl site reissue-authority --help)"
    }

    func refusal(of names: NameSet) -> String? {
        let outside: [String] = names.subtracting(names.permitted(by: authority.profile.names))
            .entries
        return outside.isEmpty
            ? nil
            : "the TLS authority may not certify \(outside.joined(separator: ", ")) (see: meshctl site reissue-authority --help)"
    }
}

extension NameSet {
    init(checking entries: [String]) throws {
        guard let names = NameSet(entries) else {
            let invalid: [String] = entries.filter { NameSet([$0]) == nil }
            throw Failure(
                "not a host name, an address or a network: \(invalid.joined(separator: ", "))")
        }
        self = names
    }
}
