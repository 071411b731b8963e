// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Check: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check", abstract: "Print a one-line health check for Nagios, Icinga or cron.",
        discussion: """
            Exits with 0 (OK), 1 (WARNING), 2 (CRITICAL) or 3 (UNKNOWN). A server that is not ready \
            and a site that is offline are critical. Performance data follows the | character.

            Examples:
              meshctl check
              meshctl check --fleet
            """)

    @Flag(help: "Check all sites instead of this server.") var fleet = false
    @OptionGroup var connection: Connection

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
            // An unreachable or locked server (exit code 69) is critical, because clients cannot
            // use it.
            guard let failure = Failure(of: error) else { throw error }
            (verdict, text) = (failure.code == 69 ? .critical : .unknown, failure.message)
        }
        Console.line("\("\(verdict)".uppercased()) - \(text)")
        throw ExitCode(verdict.rawValue)
    }

    private func checkServer(_ client: NodeClient) async throws -> (Verdict, String) {
        // cron would mail a warning at every run, although it does not change the verdict.
        var client: NodeClient = client
        if !Console.isErrorTerminal { client.onWarning = nil }
        let status = try await client.status()
        // Nagios reads U as a value that could not be determined.
        let free: String = status.measuredDiskFreeBytes.map { "\($0)B" } ?? "U"
        let perfData =
            "linked=\(status.linked) trouble=\(status.trouble.count) disk_free=\(free)"
            + (status.unsent.map {
                " unsent=\($0) unsent_age=\(wholeSeconds(status.unsentSeconds))s"
            } ?? "")
        if let excerpt = try await client.unreadiness() {
            // The client truncates a long reason, which the status may have in full.
            let reason: String = status.trouble.first { $0.hasPrefix(excerpt) } ?? excerpt
            return (.critical, "\(status.site)/\(status.node): \(reason) | \(perfData)")
        }
        guard let first = status.trouble.first else {
            return (.ok, "\(status.site)/\(status.node) is healthy | \(perfData)")
        }
        let more = status.trouble.count > 1 ? " (and \(status.trouble.count - 1) more)" : ""
        let name = "\(status.site)/\(status.node)"
        let prefix = first.hasPrefix(name + " ") ? "" : name + ": "
        return (.warning, "\(prefix)\(first)\(more) | \(perfData)")
    }

    private func wholeSeconds(_ seconds: Double?) -> Int {
        seconds.flatMap { Int(exactly: $0.rounded(.down)) } ?? 0
    }

    private func checkFleet(_ client: NodeClient) async throws -> (Verdict, String) {
        let view = try await client.sites()
        let sites = view.sites
        let unhealthy = sites.filter { !$0.isHealthy }
        let offlineCount = unhealthy.count { $0.state == .dark }
        let perfData = "sites=\(sites.count) ill=\(unhealthy.count) dark=\(offlineCount)"
        if let gaps = view.missing {
            let reasons = gaps.map(\.message).joined(separator: "; ")
            return (.critical, "some sites were not checked: \(reasons) | \(perfData)")
        }
        if unhealthy.isEmpty {
            return (.ok, "\(Console.healthy(sites: sites.count)) | \(perfData)")
        }
        let named = Console.abbreviated(unhealthy.map(\.summary), to: 5)
        return (offlineCount > 0 ? .critical : .warning, "\(named) | \(perfData)")
    }
}
