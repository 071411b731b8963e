// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

/// All sites on one screen.
struct Sites: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Shows the sites of the mesh, those with trouble first.",
        discussion: """
            With SITE: its servers, and what is wrong with each. A server's own site and the centre's are all that a server \
            of a site hears of; ask a server of the centre for the others.
            States: dark (no server is heard), partly (some are not), troubled (a server says what is wrong), behind, \
            unknown (a server has not said how it is), well. The exit code is 2 where one is not well.
            """)

    @OptionGroup var connection: Connection
    @OptionGroup var output: Output
    @Argument(help: "One site.") var site: String?
    @Flag(help: "Also a line for each site that is well.") var all = false

    func run() async throws {
        let client = try connection.client()
        try await output.show {
            var view = try await client.sites()
            if let site {
                view.sites.removeAll { $0.site != site }
                guard let found = view.sites.first else {
                    throw Failure("no server of a site '\(site)' is known here", code: 4)
                }
                if output.isTable { return try await show(found, client) }
            }
            switch output.output {
            case .json: try Console.json(view)
            case .ndjson: for one in view.sites { try Console.json(one) }
            case .name: for one in view.sites { Console.line(one.site) }
            case .table, .wide: show(view)
            }
            return view.sites.allSatisfy(\.isWell) ? .success : ExitCode(2)
        }
    }

    private func show(_ view: SitesView) {
        let shown = view.sites.filter { all || !$0.isWell }
        if !shown.isEmpty {
            let rows = shown.map { site in
                [
                    site.site, site.state.rawValue, Console.age(site.stateSeconds),
                    "\(site.alive)/\(site.servers)",
                    Console.behind(site.behind, site.behindSeconds),
                    site.versions.isEmpty ? "-" : site.versions.joined(separator: ","),
                    site.trouble.first.map { "\($0.node): \($0.detail)" } ?? "",
                ]
            }
            Console.table(
                ["SITE", "STATE", "SINCE", "SERVERS", "BEHIND", "VERSION", "FIRST"], rows,
                noHeaders: output.noHeaders)
        }
        let well = view.sites.count(where: \.isWell)
        if !all { Console.line(well == 1 ? "1 site is well" : "\(well) sites are well") }
    }

    private func show(_ site: SiteView, _ client: NodeClient) async throws -> ExitCode {
        let peers = try await client.peers(site: site.site).peers
        Peers.table(peers, output)
        for one in site.trouble { Console.line("! \(one.node): \(one.detail)") }
        return site.isWell ? .success : ExitCode(2)
    }
}

/// One line and an exit code for whoever watches.
struct Check: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Says in one line whether all is well, for Nagios, Icinga or cron.",
        discussion: """
            Exit codes are those of monitoring plugins: 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN. Critical is a server that is \
            not ready, or a dark site. Figures follow behind a bar.
            """)

    @OptionGroup var connection: Connection
    @Flag(help: "All sites that this server knows, not this server alone.") var fleet = false

    enum Verdict: Int32 {
        case ok = 0
        case warning, critical, unknown
    }

    func run() async throws {
        let (verdict, text): (Verdict, String)
        do {
            let client = try connection.client()
            (verdict, text) = fleet ? try await checkFleet(client) : try await checkServer(client)
        } catch {
            // Who does not answer has not said that it is ill, but nobody can rely on it.
            guard let failure = Failure(of: error) else { throw error }
            (verdict, text) = (failure.code == 69 ? .critical : .unknown, failure.message)
        }
        Console.line("\("\(verdict)".uppercased()) - \(text)")
        throw ExitCode(verdict.rawValue)
    }

    private func checkServer(_ client: NodeClient) async throws -> (Verdict, String) {
        let status = try await client.status()
        let figures =
            "linked=\(status.linked) trouble=\(status.trouble.count) disk_free=\(status.diskFreeBytes)B"
        if let reason = try await client.unreadiness() {
            return (.critical, "\(status.site)/\(status.node): \(reason) | \(figures)")
        }
        guard let first = status.trouble.first else {
            return (.ok, "\(status.site)/\(status.node) is well | \(figures)")
        }
        let more = status.trouble.count > 1 ? " (and \(status.trouble.count - 1) more)" : ""
        return (.warning, "\(status.site)/\(status.node): \(first)\(more) | \(figures)")
    }

    private func checkFleet(_ client: NodeClient) async throws -> (Verdict, String) {
        let sites = try await client.sites().sites
        let ill = sites.filter { !$0.isWell }
        let dark = ill.count { $0.state == .dark }
        let figures = "sites=\(sites.count) ill=\(ill.count) dark=\(dark)"
        if ill.isEmpty { return (.ok, "\(sites.count) sites are well | \(figures)") }
        let named = ill.prefix(5).map { "\($0.site) \($0.state)" }.joined(separator: ", ")
        let more = ill.count > 5 ? " and \(ill.count - 5) more" : ""
        return (dark > 0 ? .critical : .warning, "\(named)\(more) | \(figures)")
    }
}

extension SiteView {
    fileprivate var isWell: Bool { state == .well }
}

extension Console {
    /// How many records a server lacks, with the age of that knowledge where it has one.
    static func behind(_ count: UInt64?, _ seconds: Double?) -> String {
        guard let count else { return "?" }
        guard let seconds, seconds >= 1 else { return "\(count)" }
        return "\(count) (\(age(seconds)) ago)"
    }
}
