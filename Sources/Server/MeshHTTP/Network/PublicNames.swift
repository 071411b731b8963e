// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The DNS names in the site's public certificate. If `rex.example` leads to the site, then
/// `a.rex.example` is taken to lead to its server `a`.
struct PublicNames: Sendable {
    /// These are in lower case, and can include wildcards.
    var certified: Set<String> = []
    /// The names of the site's servers.
    var servers: [String] = []
    /// The name of this server.
    var own: String = ""

    /// The certified names, and each server's name under each wildcard.
    var hosts: [String] {
        let domains: [Substring] = certified.filter { $0.hasPrefix("*.") }.map { $0.dropFirst(2) }
        let expanded: [String] = domains.flatMap { domain in
            servers.map { "\($0.lowercased()).\(domain)" }
        }
        return certified.union(expanded.filter { covers($0) }).sorted()
    }

    /// A wildcard matches one label.
    func covers(_ host: String) -> Bool {
        let name: String = host.lowercased()
        let wildcard: String = "*" + String(name.drop { $0 != "." })
        return certified.contains(name) || certified.contains(wildcard)
    }

    /// The names that lead to this server only. If it is alone, the site's names do too.
    var ownHosts: [String] {
        let exact: [String] = certified.filter { !$0.hasPrefix("*") }.sorted()
        if Set(servers).count == 1, !exact.isEmpty { return exact }
        return hosts.filter { $0.hasPrefix(own.lowercased() + ".") }
    }

    /// The URLs of a server for a client that called `host`. If that is a public name, the client
    /// may not trust the mesh's authority, so it gets only URLs that the public certificate covers.
    func urls(_ advertised: [String], of server: String, seenFrom host: String) -> [String] {
        guard covers(host) else { return advertised }
        let secure: [Address] = advertised.filter { $0.hasPrefix("https://") }
            .compactMap { URLCheck.address(of: $0) }
        let configured: [Address] = secure.filter { covers($0.bareHost) }
        guard configured.isEmpty, let port: UInt16 = secure.first?.port else {
            return configured.map { "https://\($0)" }
        }
        let label: String? = servers.map { $0.lowercased() + "." }.first { host.hasPrefix($0) }
        let site = String(host.dropFirst(label?.count ?? 0))
        let names: [String] = ["\(server.lowercased()).\(site)", site]
        return names.filter { covers($0) }.map { "https://\($0):\(port)" }
    }
}
