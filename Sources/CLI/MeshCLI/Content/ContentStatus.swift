// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshBasics
import MeshClient
import MeshContent

struct ContentStatus: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show each server's progress with each channel.",
        discussion: """
            A central server shows every site, and any other server shows its own site. The server \
            that answers is marked with *. STATE is behind if a server lacks a release and is \
            unreachable or has made no progress for a minute. At a terminal, --watch also shows \
            the rate and the time left of each download.

            Exits with 0 if every server is up to date or only waits for an activation time, 2 \
            while one is behind, and 3 if one has failed.

            Example:
              meshctl content status signage --watch
            """)

    private static let header = [
        "CHANNEL", "SITE", "NODE", "ACTIVE", "TARGET", "STATE", "DOWNLOADED", "RATE", "ETA",
        "REPORTED", "WAITING-FOR",
    ]

    @OptionGroup var options: ChannelOptions

    func run() async throws {
        let began: ContinuousClock.Instant = .now
        var rates = DownloadRates()
        func frame(_ view: ContentView) {
            show(view)
            guard options.output.watch else { return }
            Self.showDownloads(view, &rates, at: began.duration(to: .now))
        }
        try await options.show(table: frame, exitCode: Self.exitCode)
    }

    /// Gives each download a line of its own, because a narrow table hides the rate and the time.
    private static func showDownloads(
        _ view: ContentView, _ rates: inout DownloadRates, at now: Duration
    ) {
        var downloads: [String: (server: ServerContentView, ownRate: Double?)] = [:]
        for channel in view.channels {
            for (index, server) in ([channel.own] + channel.servers).enumerated()
            where server.phase == .fetching && !server.isReportOutdated {
                let name = "\(channel.channel) \(server.target) on \(server.site)/\(server.node)"
                downloads[name] = (server, index == 0 ? channel.bytesPerSecond : nil)
            }
        }
        rates.observe(downloads.mapValues(\.server.bytesHere), at: now)
        for (name, (server, ownRate)) in downloads.sorted(by: { $0.key < $1.key }) {
            let rate: Double? = server.reachable == false ? nil : ownRate ?? rates.rate(of: name)
            let summary = ProgressBar.summary(server.bytesHere, of: server.bytesAll, rate: rate)
            Console.paragraph("\(name): \(summary)")
        }
    }

    private static func exitCode(_ view: ContentView) -> ExitCode {
        let servers: [ServerContentView] = view.channels.flatMap { [$0.own] + $0.servers }
        if servers.contains(where: { $0.phase == .failed }) { return ExitCode(3) }
        let isBehind: Bool = servers.contains { $0.state != .current && $0.state != .scheduled }
        return isBehind ? ExitCode(2) : .success
    }

    private func show(_ view: ContentView) {
        var rows: [[String]] = []
        var notes: [String] = []
        // `freshSeconds` is the age of the centre's last heartbeat, which is sent every 15 minutes.
        if let age = view.freshSeconds, age > 1800 {
            notes.append(
                "! no contact with the centre for \(Console.age(age)); it may have newer releases")
        } else if view.freshSeconds == nil {
            notes.append("! no contact with the centre yet; it may have newer releases")
        } else if view.centreReachable == false {
            notes.append("! the centre is unreachable; it may have newer releases")
        }
        for channel in view.channels {
            let schedule = ChannelSchedule(channel.channel, in: view)
            let others = channel.servers.sorted { ($0.site, $0.node) < ($1.site, $1.node) }
            rows.append(Self.row(channel.own, of: channel, schedule, isOwn: true))
            rows += others.map { Self.row($0, of: channel, schedule, isOwn: false) }
            for release in channel.releases {
                notes += Self.notes(on: release, of: channel.channel, schedule)
            }
            for server in [channel.own] + others {
                if let reason = server.reason {
                    notes.append("! \(channel.channel) on \(server.site)/\(server.node): \(reason)")
                } else if let issue = server.issue {
                    notes.append("! \(issue.message)")
                }
            }
            notes += Self.blockedStageNotes(in: channel)
        }
        options.output.table(Self.header, rows, optional: ["REPORTED", "RATE", "TARGET", "ETA"])
        // Without headers the reader is a program, which expects only rows and warnings.
        for note in notes where !options.output.noHeaders || note.hasPrefix("!") {
            Console.paragraph(note)
        }
    }

    /// One server's row. `bytesHere` of `bytesAll` are downloaded, as reported `toldSeconds` ago.
    private static func row(
        _ server: ServerContentView, of channel: ChannelView, _ schedule: ChannelSchedule,
        isOwn: Bool
    ) -> [String] {
        let fraction: Double =
            server.bytesAll == 0 ? 1 : Double(server.bytesHere) / Double(server.bytesAll)
        var rate = "-"
        if isOwn, channel.bytesPerSecond > 1 {
            rate = Console.size(UInt64(min(channel.bytesPerSecond, 1e15))) + "/s"
        }
        let node: String = isOwn ? "\(server.node)*" : server.node
        let active: String = server.active ?? "-"
        let percent: Double = min(fraction, 1) * 100
        let remaining: Double? = isOwn ? channel.expectedSeconds : nil
        return [
            channel.channel, server.site, node, active, server.newestTarget,
            ProgressWord.of(server.stateText),
            server.isReportOutdated ? "-" : "\(percent.fixed(places: 0))%", rate,
            Console.age(remaining), Console.age(server.toldSeconds),
            waitingFor(server, target: schedule[server.target]),
        ]
    }

    /// Names the servers that keep the next stage of the newest release from opening.
    private static func blockedStageNotes(in channel: ChannelView) -> [String] {
        guard let release = channel.releases.last, !release.isHalted,
            let firstClosed = release.stages?.firstIndex(where: { !$0.isOpened })
        else { return [] }
        // `stage` counts from 1 and the index from 0, so equal values mean the last open stage.
        return ([channel.own] + channel.servers)
            .filter { $0.stage == firstClosed && ($0.issue != nil || $0.state == .unknown) }
            .map {
                "! \(channel.channel) \(release.release): stage \(firstClosed) is waiting for \($0.site)/\($0.node)"
            }
    }

    private static func waitingFor(_ server: ServerContentView, target: ReleaseView?) -> String {
        if server.reachable == false, server.state != .current { return "a link" }
        if server.phase == .held {
            if target?.isHalted == true { return "a new release" }
            return server.stage.map { "stage \($0)" } ?? "its stage"
        }
        guard server.phase == .ready else { return "-" }
        return server.target == server.active ? "probe" : target?.activateAt ?? "site peers"
    }

    /// What an operator should know about a release that is scheduled, staged or stopped.
    static func notes(
        on release: ReleaseView, of channel: String, _ schedule: ChannelSchedule
    ) -> [String] {
        let name = "\(channel) \(release.release)"
        let isFuture = schedule.isFuture(release)
        guard isFuture || release.isHalted || release.stages != nil else { return [] }
        if let replacement = schedule.replacement(of: release) {
            guard isFuture, !schedule.pending.contains(where: { $0.time == release.time }) else {
                return []
            }
            return [
                "\(name) will not activate at \(release.time): \(replacement.release) replaced it"
            ]
        }
        if release.isHalted {
            return [
                "! \(name) is halted because a probe failed or clients had a new issue in an early stage; publish a corrected release, or go back with 'meshctl content rollback'"
            ]
        }
        var notes =
            isFuture ? ["\(name) activates at \(release.time), in each site's local time"] : []
        guard let stages = release.stages, let next = stages.firstIndex(where: { !$0.isOpened }),
            next > 0
        else { return notes }
        let pending = "stage \(next + 1) of \(stages.count) (\(stages[next].sites))"
        let previous = "stage \(next) (\(stages[next - 1].sites))"
        let hold = Console.age(Double(release.holdSeconds ?? 0))
        if stages[next - 1].servers == 0 {
            notes.append(
                "! \(name): \(pending) opens untested after \(hold), because \(previous) has no servers"
            )
        } else {
            notes.append("\(name): \(pending) opens when \(previous) has been healthy for \(hold)")
        }
        return notes
    }
}

extension ServerContentView {
    /// The newer of the release that the server reports (`target`) and should have (`intended`).
    fileprivate var newestTarget: String {
        guard let intended, let wanted = ReleaseNumber(intended),
            let reported = ReleaseNumber(target)
        else { return target }
        return wanted > reported ? intended : target
    }

    /// Whether the server's last report is older than a release that the server should have.
    fileprivate var isReportOutdated: Bool {
        newestTarget != target || phase.rawValue == "unknown"
            || (phase == .active && state != nil && state != .current)
    }

    /// The phase that the server last reported, or `state` if that report is out of date.
    fileprivate var stateText: String {
        guard let state, isReportOutdated || state == .behind || state == .unknown else {
            return phase.rawValue
        }
        return state.rawValue
    }
}
