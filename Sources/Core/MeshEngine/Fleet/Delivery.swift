// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshLink
package import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Decides when to ask for delivery confirmations, and about which logs.
struct DeliveryPolling {
    private static let promptInterval = Duration.seconds(1)
    private static let slowInterval = Duration.seconds(5)
    /// How long after a write confirmations are requested at `promptInterval`.
    private static let promptPeriod = Duration.seconds(10)
    /// After this long without a confirmation, an anti-entropy round checks for the records.
    private static let syncDelay = Duration.seconds(4)

    var lastWrite: Instant?
    private var lastPoll: Instant?
    private var polls = 0
    private var syncedFor: Instant?

    mutating func isDue(now: Instant) -> Bool {
        let isPrompt = lastWrite.map { now.since($0) < Self.promptPeriod } ?? false
        let interval = isPrompt ? Self.promptInterval : Self.slowInterval
        if let lastPoll, now.since(lastPoll) < interval { return false }
        lastPoll = now
        polls += 1
        return true
    }

    /// At most `limit` of `logs`; successive polls cover all of them.
    func page(of logs: [LogName], limit: Int) -> [LogName] {
        let pages = max(1, (logs.count + limit - 1) / limit)
        return Array(logs.dropFirst(polls % pages * limit).prefix(limit))
    }

    /// True once for each oldest record, so a centre that refuses records is not asked in a loop.
    mutating func needsSync(oldest: Instant, now: Instant) -> Bool {
        guard now.since(oldest) >= Self.syncDelay, syncedFor != oldest else { return false }
        syncedFor = oldest
        return true
    }
}

/// Learns how much of this site's logs the centre holds. The protocol is in `ServerReports`.
extension Engine {
    /// Keeps a poll across a WAN link to about a kilobyte.
    private static let logsPerWANPoll = 16

    /// This site's unconfirmed user records by scope; nil if this server cannot know them.
    package func unsent(now: Instant) -> [Scope: PendingRecords]? {
        guard reporting.ledger.isComplete, receivesConfirmations else { return nil }
        return reporting.ledger.backlog(now: now)
    }

    /// False at the centre, and behind a gateway of wire version 1, which passes on none.
    var receivesConfirmations: Bool {
        guard !own.ticket.isCentral else { return false }
        if links.keys.contains(where: { isCentral($0) }) { return true }
        let relay: NodeID = membership.gateway
        if let link = link(to: relay).flatMap({ links[$0] }) { return link.peer.wireVersion != 1 }
        return reporting.book.all[relay].map { $0.report.content.wireVersion != nil } ?? true
    }

    /// A log of this site grew here, by a local write or over the link `source`.
    mutating func track(_ log: LogName, to frontier: UInt64, from source: LinkID?, _ now: Instant) {
        guard !own.ticket.isCentral, !log.scope.isOfMesh, !log.author.life.isSeal else { return }
        reporting.ledger.extend(log, to: frontier, now: now)
        reporting.polling.lastWrite = now
        if let source, isCentral(source) { _ = reporting.ledger.confirm(log, through: frontier) }
    }

    mutating func track(_ log: LogName, _ outcome: IngestOutcome, from id: LinkID, now: Instant) {
        guard outcome.authorSite == own.ticket.site else { return }
        if outcome.hasAdvanced { track(log, to: outcome.frontier, from: id, now) }
        if outcome.isFork, outcome.refusal == nil {
            reporting.ledger.truncate(log, to: outcome.frontier)
        }
    }

    mutating func pollDelivery(_ now: Instant) {
        guard !reporting.ledger.isEmpty, reporting.polling.isDue(now: now) else { return }
        let gone = revoked
        reporting.ledger.abandon { gone[$0] != nil }
        guard let oldest = reporting.ledger.oldest else { return }
        let logs = reporting.ledger.frontiers.keys.sorted()
        for id in links.keys.sorted() where isNeighbour(id) || isCentral(id) {
            let limit = isNeighbour(id) ? LinkMessage.deliveredMax : Self.logsPerWANPoll
            drainFormerGroups(over: id)
            sendConfirmed(reporting.polling.page(of: logs, limit: limit), to: id)
        }
        let central = links.keys.sorted().filter { isCentral($0) }
        guard !central.isEmpty, reporting.polling.needsSync(oldest: oldest, now: now) else {
            return
        }
        for id in central {
            wantSync(id)
            // An idle metered link would otherwise notice its own death only at the next ping.
            links[id]?.liveness.hurry(now: now)
        }
    }

    /// Adopts the positions that are ahead of ours, and answers those that are behind.
    mutating func receive(_ id: LinkID, delivered positions: [LogName: UInt64], _ now: Instant) {
        guard let peer = links[id]?.peer else { return }
        if positions.isEmpty, isNeighbour(id) {
            let isBypassed: Bool = gateway.monitor.bypassed[peer.certificate.node] != nil
            if !isBypassed { gateway.monitor.saturated(now: now) }
            return
        }
        let wasShared = everShared(with: peer)
        let positions = positions.filter {
            peer.certificate.allows(.read, $0.key.scope) || wasShared($0.key.scope)
        }
        if own.ticket.isCentral {
            var newer: [LogName: UInt64] = [:]
            for (log, theirs) in positions where heardLogs.frontier(of: log) > theirs {
                newer[log] = heardLogs.frontier(of: log)
            }
            if !newer.isEmpty { send(id, .delivered(newer)) }
        } else if isCentral(id) {
            confirm(positions, from: id, now)
        } else if isNeighbour(id) {
            confirm(positions, from: id, now)
            let ours = reporting.ledger.confirmed
            sendConfirmed(positions.filter { ours[$0.key] ?? 0 > $0.value }.map(\.key), to: id)
        }
    }

    /// A round begins. If it or a later one ends in sync, the centre holds what is here now.
    mutating func noteSyncStart(_ id: LinkID) {
        guard isCentral(id), links[id]?.unsentAtSync == nil else { return }
        let frontiers = reporting.ledger.frontiers.filter { own.allows(.read, $0.key.scope) }
        links[id]?.unsentAtSync = frontiers
    }

    mutating func confirmBySync(_ id: LinkID, _ now: Instant) {
        guard let positions = links[id]?.unsentAtSync else { return }
        links[id]?.unsentAtSync = nil
        // A round does not cover a group that this site has left.
        confirm(positions.filter { own.allows(.read, $0.key.scope) }, from: id, now)
    }

    private mutating func confirm(
        _ positions: [LogName: UInt64], from source: LinkID, _ now: Instant
    ) {
        var news: [LogName] = []
        for (log, end) in positions where reporting.ledger.confirm(log, through: end) {
            news.append(log)
            gateway.monitor.progressed(.upload(log), now: now)
        }
        // In a small site the gateway reaches every server itself.
        guard !news.isEmpty, isCentral(source) || membership.isWide else { return }
        for id in links.keys.sorted() where id != source && isNeighbour(id) && !isCentral(id) {
            sendConfirmed(news, to: id)
        }
    }

    private mutating func sendConfirmed(_ logs: [LogName], to id: LinkID) {
        guard let peer = links[id]?.peer, peer.wireVersion >= 2 else { return }
        let wasShared = everShared(with: peer)
        var rest = logs.filter { peer.replicates($0.scope) || wasShared($0.scope) }.sorted()[...]
        while !rest.isEmpty {
            var positions: [LogName: UInt64] = [:]
            for log in rest.prefix(LinkMessage.deliveredMax) {
                positions[log] = reporting.ledger.confirmed[log] ?? 0
            }
            send(id, .delivered(positions))
            rest = rest.dropFirst(LinkMessage.deliveredMax)
        }
    }

    private func isCentral(_ id: LinkID) -> Bool {
        links[id]?.peer.certificate.ticket.isCentral == true
    }

    private func isNeighbour(_ id: LinkID) -> Bool { links[id]?.site == own.ticket.site }
}
