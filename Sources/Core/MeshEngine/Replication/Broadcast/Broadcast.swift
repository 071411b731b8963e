// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication

/// Decides which peers get a new commit at once.
///
/// In a small site every server links to every other, so the author pushes to all of them. In a
/// large site each server relays what is new to it along a Plumtree spanning tree. A link that
/// delivers a duplicate is pruned and then carries only announcements. It is grafted back if an
/// announced commit does not arrive in time.
///
/// - SeeAlso: Leitão, Pereira and Rodrigues, "Epidemic Broadcast Trees", SRDS 2007.
struct Broadcast {
    /// Where a relayed commit came from.
    struct Source {
        let id: LinkID
        /// The sender's site; nil if its link has closed since.
        let site: String?
        let authorSite: String?
    }

    private(set) var seen: SeenLogs
    private let announcementsMax: Int
    private let graftTimeout: Duration
    private var branches: [LinkID: PlumtreeLink] = [:]

    init(limits: EngineLimits, tuning: EngineTuning) {
        seen = SeenLogs(limit: limits.logsSeen)
        announcementsMax = limits.announcements
        graftTimeout = tuning.graftTimeout
    }

    mutating func add(_ id: LinkID) { branches[id] = PlumtreeLink() }

    mutating func remove(_ id: LinkID) { branches[id] = nil }

    /// The links that may carry a scope. A lookup by site avoids scanning a large fleet's links.
    static func candidates(for scope: Scope, in links: LinkTable) -> [LinkID] {
        if case .site(let site) = scope.audience {
            links.ids(carryingSite: site)
        } else {
            links.ids
        }
    }

    /// Returns how a link carries a commit, or nil if the peer gets it another way or not at all.
    ///
    /// A commit from this site is relayed to other sites, to which normally only the gateway has
    /// links. A commit from another site is relayed to this site and to further ones.
    ///
    /// - Parameter source: nil for this server's own commit.
    func mode(
        of message: CommitsMessage, from source: Source?, on link: Link, isLargeSite: Bool
    ) -> PlumtreeLink.Push? {
        guard link.id != source?.id, link.node != message.author.node,
            link.peer.replicates(message.scope)
        else { return nil }
        if let source {
            let isRelayed: Bool =
                link.isSameSite
                ? link.site != source.site || isLargeSite
                : link.site != source.site && link.site != source.authorSite
            guard isRelayed else { return nil }
        }
        return isLargeSite ? branches[link.id]?.outgoing : .eager
    }

    mutating func markSeen(_ message: CommitsMessage, _ out: inout Output) {
        if !seen.record(message.log, through: message.through) { out.count(.seenLogsOverLimit) }
    }

    /// Asks a peer that sent a duplicate for announcements only. Links between sites stay eager.
    mutating func prune(_ link: Link, _ out: inout Output) {
        if link.isSameSite, branches[link.id]?.prune() == true { out.send(.prune, to: link.id) }
    }

    mutating func receivePrune(on link: Link, _ out: inout Output) {
        guard link.isSameSite else { return out.count(.pruneRefused) }
        branches[link.id]?.receivePrune()
    }

    mutating func receiveGraft(on id: LinkID) { branches[id]?.receiveGraft() }

    /// Starts the graft timer for an announced commit, which should arrive on another link.
    mutating func receive(
        have log: LogName, through: UInt64, on id: LinkID, now: Instant, _ out: inout Output
    ) {
        guard !seen.has(log, through: through) else { return }
        let due: Instant = now.advanced(by: graftTimeout)
        let hadRoom = branches[id]?.announced(
            log, through: through, due: due, limit: announcementsMax)
        if hadRoom == false { out.count(.announcementsOverLimit) }
    }

    func isAwaiting(on id: LinkID) -> Bool { branches[id]?.isAwaiting ?? false }

    /// Grafts a link whose announced commit is overdue.
    ///
    /// - Returns: whether it did. A graft resends nothing, so anti-entropy has to fetch the commit.
    mutating func graftIfOverdue(_ id: LinkID, now: Instant, _ out: inout Output) -> Bool {
        guard branches[id]?.graft(seen, now: now) == true else { return false }
        out.count(.linkGrafted)
        out.send(.graft, to: id)
        return true
    }
}
