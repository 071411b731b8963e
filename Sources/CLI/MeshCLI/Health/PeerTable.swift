// SPDX-License-Identifier: Apache-2.0

import MeshClient

/// Prints servers and their problems, for `peers` and `sites SITE`.
struct PeerTable {
    private typealias Column = (title: String, cell: (PeerView) -> String)

    let peers: [PeerView]
    let output: Output

    func show(problems: [String], issues: [IssueView]) {
        if peers.isEmpty {
            Console.line("No server matches.")
        } else {
            show(columns)
        }
        if let sites = peers.compactMap(\.carries).first {
            Console.paragraph("This server carries \(Console.abbreviated(sites)) to the centre.")
        }
        let others: [IssueView] = issuesOfRows(besides: issues)
        Console.problems(problems + others.map(\.line), issues: issues + others)
    }

    private func show(_ columns: [Column]) {
        output.table(
            columns.map(\.title), peers.map { peer in columns.map { $0.cell(peer) } },
            optional: ["VERSION", "LAST-SYNC", "CONTENT", "PATH"],
            health: peers.map { HealthLabel.of($0).style })
    }

    private static var wideColumns: [Column] {
        [
            ("ROLE", { $0.role }), ("PATH", { $0.path }), ("RTT", roundTrip),
            ("CONTENT", { $0.content ?? "-" }), ("LAST-SYNC", { Console.age($0.lastSyncSeconds) }),
            ("VERSION", { $0.version ?? "-" }), ("SINCE", { Console.age($0.stateSeconds) }),
            ("CLOCK", { Console.offset($0.clockOffsetSeconds) }),
            ("DISK-FREE", { $0.diskFreeBytes.map { Console.size($0) } ?? "-" }),
            ("LAST-REPORT", { Console.age($0.reportSeconds) }), ("ID", { $0.id }),
            ("INTERFACE", { $0.interface ?? "-" }), ("LAST-ROUND", { $0.lastRound ?? "-" }),
            ("REPAIRED", repaired),
        ]
    }

    private var columns: [Column] {
        var columns: [Column] = [
            ("SERVER", { "\($0.site)/\(Self.markedName($0))" }),
            ("HEALTH", { HealthLabel.of($0).text }), ("BEHIND", Self.behind),
            ("UNSENT", Self.unsent),
        ]
        if output.output == .wide { return columns + Self.wideColumns }
        if peers.contains(where: { $0.content != nil }) {
            columns.append(("CONTENT", { $0.content ?? "-" }))
        }
        columns.append(("PATH", Self.shortPath))
        columns.append(("LAST-SYNC", Self.lastSync))
        if Set(peers.filter(\.state.isMember).compactMap(\.version)).count > 1 {
            columns.append(("VERSION", { $0.version ?? "-" }))
        }
        return columns
    }

    /// The peers' issues that the queried server has not listed, such as outages at other sites.
    private func issuesOfRows(besides listed: [IssueView]) -> [IssueView] {
        func identity(_ issue: IssueView) -> String {
            // The servers of a site count the same unsent records.
            issue.code == "unsent" ? String(issue.subject.prefix { $0 != "/" }) : issue.message
        }
        var seen: Set<String> = Set(listed.map(identity))
        // A site without its WAN link cannot tell whether anything is wrong with the centre.
        let isCutOff: Bool = listed.contains { $0.code == "centre_unreachable" }
        return peers.filter { !(isCutOff && $0.role == "central") && !$0.isOnlyLinked }
            .flatMap { $0.health?.issues ?? [] }.filter { seen.insert(identity($0)).inserted }
    }

    private static func markedName(_ peer: PeerView) -> String {
        peer.state == .own ? peer.node + "*" : peer.node
    }

    private static func roundTrip(_ peer: PeerView) -> String {
        peer.rttSeconds.map { "\(($0 * 10_000).rounded() / 10)ms" } ?? "-"
    }

    private static func shortPath(_ peer: PeerView) -> String {
        if peer.state == .own { return "this server" }
        if let carrier = peer.carrier { return "carried by \(carrier.prefix { $0 != "/" })" }
        if let interface = peer.interface { return "LAN \(interface)" }
        let kind: Substring = peer.path.prefix { $0 != " " }
        return kind == "lan" || kind == "wan" ? kind.uppercased() : peer.path
    }

    /// A relayed server syncs with its gateway, so the time of its last direct link would mislead.
    private static func lastSync(_ peer: PeerView) -> String {
        let isRelayed: Bool = peer.path.hasPrefix("via ") && peer.carrier == nil
        guard let seconds = peer.lastSyncSeconds, !isRelayed else { return "-" }
        return "\(Console.age(max(1, seconds))) ago"
    }

    private static func repaired(_ peer: PeerView) -> String {
        guard let count = peer.repaired else { return "-" }
        guard let seconds = peer.repairedSeconds, seconds >= 1 else { return "\(count)" }
        return "\(count) (\(Console.age(seconds)) ago)"
    }

    private static func behind(_ peer: PeerView) -> String {
        guard peer.state.isMember else { return "-" }
        let responds: Bool = peer.state == .alive || peer.state == .own
        return Console.lag(peer.behind, age: peer.behindSeconds, responds: responds)
    }

    private static func unsent(_ peer: PeerView) -> String {
        guard peer.state.isMember, peer.role != "central" else { return "-" }
        let isKnown: Bool = peer.unsent.map { $0 > 0 || peer.state != .suspect } ?? false
        return isKnown ? Console.unsent(peer.unsent, peer.unsentSeconds) : "?"
    }
}
