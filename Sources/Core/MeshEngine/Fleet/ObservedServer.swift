// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshMembership

/// The number of records that this server has and another server lacks.
package struct Lack: Hashable, Sendable {
    package let count: UInt64
    /// The age of the count; zero if it is current.
    package let age: Duration

    package init(count: UInt64, age: Duration) {
        self.count = count
        self.age = age
    }
}

/// This server's view of one server of the mesh. It combines the results of anti-entropy,
/// membership gossip and that server's own health report. Unknown values are nil.
package struct ServerStanding: Sendable {
    package let name: String
    package let site: String
    package var state: Member.State
    /// How long it has been in `state`. For a server that was already unreachable when this process
    /// started, this is the age of its last report.
    package var inStateFor: Duration?
    package let lack: Lack?
    /// The faults that it reports; empty if its report is stale.
    package let troubles: [ServerReport.Trouble]
    /// Its latest report, however old.
    package var report: ServerReport.Content?
    package let reportAge: Duration?
    /// Whether the report is recent enough to describe the server now.
    package let isReportFresh: Bool

    /// - Parameters:
    ///   - syncState: the results of anti-entropy with the server; nil if it was never linked.
    ///   - peer: its link; nil if it has none.
    ///   - isRevoked: overrides `member`, which is nil for a revoked server that was never
    ///     admitted.
    ///   - overdue: the linked nodes that leave a ping unanswered.
    ///   - undelivered: for a central server, this site's records that it has not confirmed.
    package init(
        name: String, site: String, _ member: Member?, _ exchange: Exchange?, peer: PeerStatus?,
        reports: ReportBook, node: NodeID, isRevoked: Bool = false, overdue: Set<NodeID> = [],
        undelivered: PendingRecords? = nil, now: Instant
    ) {
        self.name = name
        self.site = site
        let known = isRevoked ? .revoked : member?.state ?? (peer == nil ? .away : .alive)
        let isDoubtful = overdue.contains(node) || member?.isDoubtful == true
        state = known == .alive && isDoubtful ? .suspect : known
        let entry = reports.all[node]
        report = entry?.report.content
        reportAge = entry.map { max(.zero, now.since($0.said)) }
        let isFresh = entry?.isFresh(now: now) ?? false
        isReportFresh = isFresh
        troubles = isFresh ? entry?.report.content.troubles ?? [] : []
        let since = member?.inStateSince ?? peer?.since
        let wasHeard = member?.presence != nil || peer != nil
        inStateFor =
            state == .away && !wasHeard ? reportAge : since.map { max(.zero, now.since($0)) }
        let isStuck = troubles.contains { $0 == .behind || $0.stopsWrites }
        // The centre's reports do not count the scopes of sites.
        let isWaiting: Bool =
            state == .alive ? undelivered?.isStalled == true : state == .away || state == .suspect
        let least: UInt64 = isWaiting ? undelivered?.count ?? 0 : 0
        func completed(_ reported: Lack) -> Lack {
            reported.count < least ? Lack(count: least, age: .zero) : reported
        }
        if peer != nil, isStuck || (isFresh && exchange?.behind == nil),
            let reported = entry.flatMap({ Self.lack($0, now) })
        {
            // It may have refused what the link counts as sent, or no round has counted all.
            lack = completed(reported)
        } else if let peer {
            let pending: UInt64 = max(
                peer.recordsInFlight, state == .alive ? 0 : peer.recordsUnanswered)
            lack = exchange?.behind.map {
                let (sum, overflow) = $0.addingReportingOverflow(pending)
                return Lack(count: overflow ? .max : sum, age: .zero)
            }
        } else if state == .alive {
            // It replicates through other servers, so only its own report shows what it has.
            lack = isFresh ? entry.flatMap { Self.lack($0, now) }.map(completed) : nil
        } else if let exchange, let count = exchange.behind, !exchange.hasEnded(before: entry?.said)
        {
            lack = Lack(count: count, age: .zero)
        } else {
            // Its last report also covers what it received through other servers.
            lack = reports.lack(of: node, inSite: site).map { [reportAge] in
                completed(Lack(count: $0, age: reportAge ?? .zero))
            }
        }
    }

    /// Its site's records that have not reached the centre; nil if that is not known.
    ///
    /// A silent server may have accepted writes since its last report, so its zero means nothing.
    package var unsent: PendingRecords? {
        guard var unsent = report?.unsent, let reportAge else { return nil }
        if state == .away, unsent.count == 0 { return nil }
        if state == .away || unsent.isStalled { unsent.age += reportAge }
        return unsent
    }

    /// Creates a view from fixed values, for tests.
    init(
        name: String, site: String, state: Member.State, inStateFor: Duration?, lack: Lack?,
        troubles: [ServerReport.Trouble], report: ServerReport.Content? = nil
    ) {
        (self.name, self.site, self.state) = (name, site, state)
        (self.inStateFor, self.lack, self.troubles) = (inStateFor, lack, troubles)
        (self.report, reportAge) = (report, report.map { _ in .zero })
        isReportFresh = report != nil
    }

    /// Creates this server's view of itself, in which it is alive and has no lag.
    package init(own name: String, site: String, _ reports: ReportBook, unsent: PendingRecords?) {
        self.name = name
        self.site = site
        state = .alive
        inStateFor = nil
        lack = Lack(count: 0, age: .zero)
        var content = reports.own?.report.content
        content?.unsent = unsent
        report = content
        troubles = report?.troubles ?? []
        (reportAge, isReportFresh) = (.zero, true)
    }

    private static func lack(_ entry: ReportBook.Entry, _ now: Instant) -> Lack? {
        entry.lacked.map { Lack(count: $0, age: max(.zero, now.since(entry.said))) }
    }
}

extension ServerReport.Trouble {
    var stopsWrites: Bool { self == .diskFull || self == .diskStalled || self == .diskReadOnly }
}
