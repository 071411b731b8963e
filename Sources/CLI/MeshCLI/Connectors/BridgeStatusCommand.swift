// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient

extension BridgeCommand {
    struct Status: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "status", abstract: "Show the state, lag and problems of each connector.",
            discussion: """
                A connector is stale if it has not reported for a minute. Exits with 2 if one is \
                stale, stopped, paused or retrying, has dead letters, a gap or a warning, runs \
                twice, failed to reload, or is a standby without an active bridge.
                """)

        @OptionGroup var output: Output
        @OptionGroup var location: Location

        func run() async throws {
            try await output.show {
                let (site, requests) = (try await location.statuses(), try await storedRequests())
                let all = site.map { ConnectorRow($0, among: site, requests: requests) }
                let names: [String] = site.filter { $0.secondary != true }.map(\.name)
                try output.list(all, json: ["connectors": all], names: names) {
                    output.table(
                        ConnectorRow.header, all.map(\.cells),
                        optional: ["DIRECTION", "TYPE", "UPDATED", "LAG-TIME"])
                    for note in all.flatMap(\.notes) { Console.report(note) }
                }
                return all.allSatisfy(\.problems.isEmpty) ? .success : ExitCode(2)
            }
        }

        /// The requests by key. Nil if the token may read only the statuses.
        private func storedRequests() async throws -> [String: ConnectorRequest]? {
            var requests: [String: ConnectorRequest] = [:]
            do {
                try await location.client().forEachPage(
                    of: location.namespace, prefix: ConnectorKeys.controlPrefix, site: location.site
                ) { page in
                    for record in page {
                        requests[record.key] = try? MeshJSON.decode(
                            ConnectorRequest.self, from: record.body)
                    }
                }
            } catch let problem as Problem where problem.status == 403 { return nil }
            return requests
        }
    }
}

/// A connector's reported status, with the problems and pending requests derived from it.
private struct ConnectorRow: Encodable {
    private enum CodingKeys: CodingKey { case problems, pending }

    static let header = [
        "CONNECTOR", "DIRECTION", "TYPE", "STATE", "LAG", "LAG-TIME", "DEAD-LETTERS", "UPDATED",
        "ERROR",
    ]

    let problems: [ConnectorProblem]
    private let status: ConnectorStatus
    private let pending: [ConnectorRequest.Action]?
    private let nowMs = SigningClock.now

    init(
        _ status: ConnectorStatus, among site: [ConnectorStatus],
        requests: [String: ConnectorRequest]?
    ) {
        self.status = status
        problems = status.problems(among: site, nowMs: nowMs)
        pending = requests.map { requests in
            ConnectorRequest.Action.allCases.filter { action in
                guard let request = requests[status.keys.control(action)] else { return false }
                return request.action == action && status.answer(to: request) == nil
            }
        }
    }

    func encode(to encoder: any Encoder) throws {
        try status.encode(to: encoder)
        var members = encoder.container(keyedBy: CodingKeys.self)
        try members.encode(problems, forKey: .problems)
        try members.encodeIfPresent(pending, forKey: .pending)
    }

    var cells: [String] {
        let state = problems.contains { $0.kind == .paused } ? "paused" : status.state.rawValue
        return [
            status.name, status.direction.rawValue, status.type,
            status.isStale(nowMs: nowMs) ? "stale" : state, "\(status.lagEvents)",
            Console.age(status.lagSeconds), "\(status.deadLetters)",
            Console.age((Double(nowMs) - Double(status.updatedMs)) / 1000), status.error ?? "-",
        ]
    }

    var notes: [String] {
        var notes: [String] = problems.compactMap {
            switch $0.kind {
            case .stopped, .stale, .paused, .retrying, .deadLetters: nil
            case .gap: "gap: \($0.message); see 'meshctl bridge acknowledge'"
            case .noActive, .duplicate, .reloadFailed, .warning: $0.message
            }
        }
        if let blocking = status.blocking, status.state == .retrying {
            // Suggest skipping the event only after a refusal. Any other failure may be the
            // target's own.
            let isRefused: Bool = status.pausedBy == .connector && !status.isStale(nowMs: nowMs)
            let advice: String = "; if the event itself is at fault, see 'meshctl bridge skip'"
            notes.append("waiting at \(blocking.label)" + (isRefused ? advice : ""))
        }
        if status.state == .standby, status.pausedBy != nil {
            notes.append("it will be paused when it takes over")
        }
        notes += (pending ?? []).map { "the request to \($0) is not confirmed yet" }
        let process = status.secondary == true ? " (\(status.process ?? "secondary"))" : ""
        return notes.map { "! \(status.name)\(process): \($0)" }
    }
}
