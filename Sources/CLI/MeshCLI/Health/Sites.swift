// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Sites: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sites", abstract: "Show the health of all sites, the worst first.",
        discussion: """
            With SITE, shows that site's servers and their problems. Run it at the centre: a site \
            knows only about itself and the centre. Exits with 2 if a site is not healthy.

            States, with their names in JSON:
              Offline      dark      no server is reachable
              Server down  partly    some servers are unreachable
              Fault        troubled  a server or a connector has a fault
              Line down    troubled  the site works, but another site carries its data
              Behind       behind    records or a release are stuck on their way
              Unknown      unknown   a server has sent no recent report
              Healthy      well      nothing is wrong

            BEHIND counts the records that the site lacks. UNSENT counts the site's records that have \
            not reached the centre, as last reported, with the age of the oldest.

            Examples:
              meshctl sites --all
              meshctl sites shop1
            """)

    @OptionGroup var output: Output
    @Argument(help: "Show only this site, in detail.") var site: String?
    @Flag(help: "List healthy sites too.") var all = false
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try connection.client()
        try await output.show {
            var view = try await (site == nil ? client : client.acceptingPartial).sites()
            if let site {
                view.sites.removeAll { $0.site != site }
                guard let found = view.sites.first else {
                    // Exit code 69 means "unavailable", and 4 means "not found".
                    if let gap = view.missing?.first { throw Failure(gap.message, code: 69) }
                    throw Failure(
                        "unknown site '\(site)'; list the sites with 'meshctl sites --all'", code: 4
                    )
                }
                if output.isTable { return try await show(found, client) }
            }
            try output.list(view.sites, json: view, name: \.site) { show(view) }
            return view.sites.allSatisfy(\.isHealthy) && view.missing == nil
                ? .success : ExitCode(2)
        }
    }

    private func show(_ view: SitesView) {
        let shown = view.sites.filter { all || !$0.isHealthy }
        if !shown.isEmpty { showTable(of: shown) }
        let healthyCount = view.sites.count(where: \.isHealthy)
        if !all { Console.line(Console.healthy(sites: healthyCount)) }
        let issues: [IssueView] = shown.flatMap(\.issues)
        let gaps: [String] = (view.missing ?? []).map { "some sites are not shown: \($0.message)" }
        Console.problems(issues.map(\.line) + gaps, issues: issues)
    }

    private func showTable(of sites: [SiteView]) {
        let rows: [[String]] = sites.map { site in
            let responds: Bool = site.alive == site.servers
            return [
                site.site, HealthLabel.of(site).text, "\(site.alive)/\(site.servers)",
                Console.lag(site.behind, age: site.behindSeconds, responds: responds),
                site.alive < site.servers && site.unsent ?? 0 == 0
                    ? "?" : Console.unsent(site.unsent, site.unsentSeconds),
                site.versions.isEmpty ? "-" : site.versions.joined(separator: ","),
            ]
        }
        output.table(
            ["SITE", "HEALTH", "SERVERS-UP", "BEHIND", "UNSENT", "VERSION"], rows,
            optional: ["VERSION"], health: sites.map { HealthLabel.of($0).style })
    }

    private func show(_ site: SiteView, _ client: NodeClient) async throws -> ExitCode {
        let peers = try await client.peers(site: site.site).peers
        PeerTable(peers: peers, output: output)
            .show(problems: site.issues.map(\.line), issues: site.issues)
        return site.isHealthy ? .success : ExitCode(2)
    }
}

extension SiteView {
    var isHealthy: Bool { state == .well }

    fileprivate var issues: [IssueView] { trouble.compactMap(\.issue) }

    /// The state, and the first problem with its remedy.
    var summary: String {
        "\(site): \(HealthLabel.of(self).text)" + (issues.first.map { ": \($0.line)" } ?? "")
    }
}

extension Console {
    static func healthy(sites count: Int) -> String {
        count == 1 ? "1 site is healthy" : "\(count) sites are healthy"
    }

    /// Records that have not reached the centre, with the age of the oldest.
    static func unsent(_ count: UInt64?, _ seconds: Double?) -> String {
        guard let count else { return "-" }
        return count == 0 ? "0" : "\(count) (\(age(seconds)) old)"
    }

    /// Formats a replication lag. A count that may be stale is marked with `~`.
    static func lag(_ count: UInt64?, age seconds: Double?, responds: Bool) -> String {
        guard let count else { return "?" }
        let isOld: Bool = seconds ?? 0 > 90
        let isEstimate: Bool = !responds || isOld || (count > 0 && seconds ?? 0 >= 1)
        return isEstimate ? "~\(count)" : "\(count)"
    }
}
