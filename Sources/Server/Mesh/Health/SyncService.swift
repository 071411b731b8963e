// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshTrust

/// Serves `meshctl sync`: starts anti-entropy with every peer, and reports what it finds.
package struct SyncService: Sendable {
    /// A snapshot takes the engine's time in proportion to its links, so polling backs off.
    private static let pollIntervals: ClosedRange<Duration> = .milliseconds(25) ... .seconds(1)

    let sources: HealthSources

    package func run(wait: Duration) async throws -> SyncView {
        let start: Instant = sources.clock.now
        sources.fleet.engine.post(.syncNow)
        var interval: Duration = Self.pollIntervals.lowerBound
        var state: NodeSnapshot = await sources.fleet.engine.snapshot()
        while !Self.hasSettled(state, since: start), state.at.since(start) < wait {
            let left: Duration = wait - state.at.since(start)
            try await sources.clock.sleep(for: min(interval, left))
            interval = min(interval * 1.5, Self.pollIntervals.upperBound)
            state = await sources.fleet.engine.snapshot()
        }
        let certificates: [Certificate] = await sources.monitor.refreshStored().certificates
        let names = Dictionary(certificates.map { ($0.node, $0.ticket.fullName) }) { $1 }
        return Self.view(state, names: names, since: start)
    }

    private static func hasSettled(_ state: NodeSnapshot, since start: Instant) -> Bool {
        state.peers.allSatisfy { peer in
            guard let history = state.syncHistories[peer.certificate.node],
                let latest = history.latest
            else { return false }
            return latest.at >= start && peer.verdict != .unknown && !history.isRepairing
        }
    }

    private static func view(_ state: NodeSnapshot, names: [NodeID: String], since start: Instant)
        -> SyncView
    {
        let verdicts = Dictionary(state.peers.map { ($0.certificate.node, $0.verdict) }) { $1 }
        let peers: [SyncView.Peer] = state.syncHistories.compactMap { node, history in
            let repairs: [SyncReport] = history.repairs(now: state.at)
            // A server of another site sends no reports here, and needs no link.
            let isUnreachable: Bool =
                state.reports.all[node] != nil
                && [.suspect, .away].contains(state.members[node]?.state)
            let wasJustRepaired: Bool = repairs.contains {
                state.at.since($0.at) < SyncHistory.healingLifetime
            }
            guard verdicts[node] != nil || isUnreachable || wasJustRepaired else { return nil }
            let latest: SyncReport? = history.latest.flatMap { $0.at >= start ? $0 : nil }
            let verdict: SyncHistory.Verdict = latest == nil ? .unknown : verdicts[node] ?? .unknown
            var peer = SyncView.Peer(
                server: names[node] ?? node.description, linked: verdicts[node] != nil,
                result: verdict.rawValue)
            peer.latest = latest.map { SyncView.Report($0, names: names, now: state.at) }
            peer.repairs = repairs.filter { $0 != latest }.map {
                SyncView.Report($0, names: names, now: state.at)
            }
            return peer
        }
        return SyncView(peers: peers.sorted { $0.server < $1.server })
    }
}

extension SyncView.Report {
    fileprivate init(_ report: SyncReport, names: [NodeID: String], now: Instant) {
        self.init(ageSeconds: now.since(report.at).seconds, records: .init(report.total))
        scopes = max(report.scopeCount, report.differences.count + report.omittedScopes)
        omittedScopes = report.omittedScopes
        digestBytes = report.digestBytes
        differences = report.differences.map { difference in
            var view = SyncView.Difference(
                scope: difference.scope.description, records: .init(difference.traffic))
            view.moreRanges = difference.omitsRanges
            view.ranges = difference.ranges.map {
                SyncView.LogRange(
                    author: names[$0.author.node] ?? $0.author.node.description,
                    direction: $0.direction.rawValue, sequences: $0.sequences)
            }
            return view
        }
    }
}

extension SyncView.Records {
    fileprivate init(_ traffic: SyncReport.Traffic) {
        self.init(received: traffic.received, sent: traffic.sent, bytes: traffic.bytes)
    }
}
