// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshX509

/// The names and addresses under which the servers of a site may serve.
struct SiteNames {
    let hosts: NameSet
    /// This has all of `local`, because a server's DNS-SD name is unknown until it joins.
    /// Addresses are constrained only on request, because some clients cannot verify that.
    let constraints: NameSet

    init(declared values: [String: String]) throws {
        func list(_ key: String) -> [String] {
            values[key]?.split(separator: ",").map(String.init) ?? []
        }
        let networks: [String] = list("networks")
        // Version 0.4.0 may have declared a malformed host.
        let valid: [String] = list("hosts").filter { SubjectAltName($0) != nil }
        hosts = try NameSet(checking: valid + ["localhost", "127.0.0.1", "::1"])
        constraints = try NameSet(
            checking: ["local"]
                + (networks.isEmpty ? Array(hosts.domains) : hosts.entries + networks))
    }
}

/// Decides what the TLS certificate in a server's ticket says, within the limits of the authority.
struct TicketCertificates {
    static let networksWarning: String =
        "clients built on BoringSSL (Dart, Flutter, the Swift client, meshctl --url and meshbridge) reject the certificates of a site with 'networks'"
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

    func profile(for site: SiteNames) -> CertificateProfile {
        let limit: NameSet = authority.profile.names
        let hosts: NameSet = site.hosts.permitted(by: limit)
        return allowsIssuers
            ? .issuer(site.constraints.permitted(by: limit), hosts: hosts) : .server(hosts)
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
