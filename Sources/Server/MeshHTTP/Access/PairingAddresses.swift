// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshHTTPServer

/// Chooses the origins at which a phone may reach this server.
struct PairingAddresses: Sendable {
    static let countMax: Int = 8

    /// What this server advertises to its site.
    let advertised: [String]
    /// The names that it accepts in `Host`.
    let names: [String]

    /// - Parameters:
    ///   - wanted: the caller's choice, which replaces the others.
    ///   - page: the origin of the calling console, which is known to work from one device.
    func origins(wanted: String?, page: String?) throws -> [String] {
        if let wanted { return [try origin(of: wanted)] }
        var found: [String] = []
        var reason: String =
            "it listens only on loopback; set http.listen to 0.0.0.0:7373, or http.urls to its proxy"
        for url in (page.map { [$0] } ?? []) + advertised {
            do {
                let usable: String = try origin(of: url)
                if !found.contains(usable) { found.append(usable) }
            } catch let problem as Problem {
                if url != page { reason = problem.detail }
            }
        }
        guard !found.isEmpty else {
            throw Problem(.badHost, "a phone cannot reach this server: \(reason)")
        }
        return Array(found.prefix(Self.countMax))
    }

    private func origin(of url: String) throws -> String {
        guard let parts = URLComponents(string: url), let scheme = parts.scheme,
            ["http", "https"].contains(scheme), ["", "/"].contains(parts.path), parts.user == nil,
            parts.query == nil, parts.fragment == nil,
            let authority = url.split(separator: "/").dropFirst().first.map({ String($0) })
        else { throw Problem(.badHost, "expected https://HOST:PORT, not '\(url)'") }
        let host: String = Gatekeeper.host(of: authority)
        guard !ConnectionLimiter.isLoopback(host), !["localhost", "0.0.0.0", "::"].contains(host)
        else {
            throw Problem(.badHost, "\(url) works only on the server's own host")
        }
        try Gatekeeper.check(authority, isAmong: names)
        return "\(scheme)://\(authority)"
    }
}
