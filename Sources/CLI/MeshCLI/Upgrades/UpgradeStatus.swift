// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshContent

struct UpgradeStatus: AsyncParsableCommand {
    enum State: String, Encodable {
        case installed, waiting, failed
    }

    struct Server: Encodable {
        let site: String
        let node: String
        let state: State
        let detail: String?
        /// The version that the server last reported.
        let running: String?

        var name: String { "\(site)/\(node)" }

        init(silent member: FleetOverview.Server) {
            site = member.site
            node = member.node
            state = .waiting
            detail = "it has not reported"
            running = nil
        }

        init(_ server: ServerContentView, awaiting release: ReleaseView, isPaused: Bool) {
            site = server.site
            node = server.node
            running = server.version
            // During a pause every idle server is held, so only its version shows how far it is.
            let isHeld: Bool = isPaused && server.phase == .held
            let isDone: Bool = isHeld ? running == release.message : server.phase == .active
            let isInstalled: Bool = isDone && server.active == release.release
            let hasFailed: Bool = server.phase == .failed && server.target == release.release
            state = isInstalled ? .installed : hasFailed ? .failed : .waiting
            if state != .waiting {
                detail = server.reason
            } else if server.reachable == false {
                detail = "unreachable" + (server.reason.map { "; last report: \($0)" } ?? "")
            } else if release.isHalted {
                detail = server.reason ?? "halted"
            } else if isHeld {
                detail = "paused"
            } else {
                detail =
                    server.reason
                    ?? (server.phase == .held ? "its stage has not opened" : "downloading")
            }
        }
    }

    private struct Rollout: Encodable {
        var release: String?
        var version: String?
        var isHalted: Bool = false
        var isPaused: Bool = false
        var servers: [Server] = []

        init(_ view: ContentView, members: [FleetOverview.Server]) {
            guard let channel = view.channels.first(where: { $0.channel == UpgradeGate.channel }),
                let latest = channel.releases.last(where: { $0.message != UpgradeGate.pause })
            else { return }
            release = latest.release
            version = latest.message
            isHalted = latest.isHalted
            let isPaused: Bool = channel.releases.last?.release != latest.release
            self.isPaused = isPaused
            servers = ([channel.own] + channel.servers).map {
                Server($0, awaiting: latest, isPaused: isPaused)
            }
            // Only a central server receives the reports of every member.
            if members.contains(where: { $0.isCentral && $0.site == channel.own.site }) {
                let listed: Set<String> = Set(servers.map(\.name))
                servers += members.filter { !listed.contains($0.name) }.map(Server.init(silent:))
            }
            servers.sort { $0.name < $1.name }
        }
    }

    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show each server's progress with the newest upgrade.",
        discussion: """
            Exits with 0 if every server has it, 2 while one waits, and 3 if one has failed.

            Example:
              meshctl upgrade status --watch
            """)

    @OptionGroup var output: Output
    @OptionGroup var connection: Connection

    /// Each server's progress by `SITE/NAME`; empty if no upgrade was published.
    static func servers(_ client: NodeClient, members: [FleetOverview.Server]) async throws
        -> [String: Server]
    {
        Rollout(try await client.content(), members: members).servers.reduce(into: [:]) {
            $0[$1.name] = $1
        }
    }

    func run() async throws {
        let client: NodeClient = try connection.client()
        try await output.show {
            let view: ContentView = try await client.content()
            var members: [FleetOverview.Server] = []
            do { members = try await client.quiet.fleetChanges().servers } catch let problem
                as Problem
            {
                Console.notice(
                    "warning: servers that never reported may be missing: \(problem.detail)")
            }
            let rollout = Rollout(view, members: members)
            try output.list(rollout.servers, json: rollout, name: \.name) {
                guard let version = rollout.version else {
                    return Console.report("no upgrade has been published")
                }
                output.table(
                    ["SERVER", "RUNNING", "TARGET", "STATE", "DETAIL"],
                    rollout.servers.map { (server: Server) -> [String] in
                        let state: String = ProgressWord.of(server.state.rawValue)
                        let running: String = server.running ?? "-"
                        return [server.name, running, version, state, server.detail ?? "-"]
                    })
                for note in Self.notes(view) { Console.report(note) }
            }
            let states: Set<State> = Set(rollout.servers.map(\.state))
            if rollout.isHalted || states.contains(.failed) { return ExitCode(3) }
            return states.contains(.waiting) ? ExitCode(2) : .success
        }
    }

    private static func notes(_ view: ContentView) -> [String] {
        let schedule = ChannelSchedule(UpgradeGate.channel, in: view)
        guard let latest = schedule.releases.last else { return [] }
        if latest.message == UpgradeGate.pause {
            return ["the rollout is paused; publish a package to resume it or to go back"]
        }
        return latest.isHalted
            ? [
                "the rollout is halted, and a server whose clients have a new issue goes back if it can; to take all back, run 'meshctl upgrade publish' with the previous package, or else publish a corrected one"
            ]
            : ContentStatus.notes(on: latest, of: UpgradeGate.channel, schedule)
    }
}
