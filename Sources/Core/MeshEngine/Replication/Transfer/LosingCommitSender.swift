// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication

/// Returns the losing commits of forks to their authors, which then write the records again.
///
/// A fork is two commits by one author for the same sequence number, of which one wins. No digest
/// covers the losing commit, so anti-entropy does not deliver it.
struct LosingCommitSender {
    private let forwardedMax: Int
    private let resendInterval: Duration
    /// The nodes for which the store keeps losing commits.
    private var authors: Set<NodeID> = []
    /// Per author, the number of losing commits already forwarded to peers.
    private var forwarded: [NodeID: Int] = [:]
    /// When an author last confirmed that it had received all of them.
    private var confirmedAt: [NodeID: Instant] = [:]
    private var streams: [LinkID: LosingCommitStream] = [:]

    init(limits: EngineLimits, tuning: EngineTuning) {
        forwardedMax = limits.losingCommitsForwarded
        resendInterval = tuning.losingCommitsResendInterval
    }

    var allStreams: [StreamRequest] { authors.sorted().map { .losers(of: $0) } }

    func isReading(_ id: LinkID) -> Bool { streams[id]?.isReading ?? false }

    mutating func restore(_ stored: [NodeID]) { authors.formUnion(stored) }

    mutating func add(_ id: LinkID) { streams[id] = LosingCommitStream() }

    mutating func remove(_ id: LinkID) { streams[id] = nil }

    /// An interrupted transfer starts again on the next link.
    mutating func linkDown(_ link: Link) {
        if streams[link.id]?.isIdle == false { confirmedAt[link.node] = nil }
    }

    /// Records a new losing commit, and returns whether to forward it to peers.
    ///
    /// A store keeps a limited number of losing commits per author. It would treat a discarded
    /// commit as new and forward it again forever, so forwarding stops at the same limit.
    ///
    /// - Parameter link: the link to the author, if there is one.
    mutating func record(of author: NodeID, link: LinkID?, _ out: inout Output) -> Bool {
        authors.insert(author)
        if link == nil { confirmedAt[author] = nil }
        guard forwarded[author, default: 0] < forwardedMax else {
            out.count(.losingCommitsOverLimit)
            return false
        }
        forwarded[author, default: 0] += 1
        if let link { streams[link]?.add() }
        return true
    }

    /// Starts to send a peer its losing commits, unless the peer has confirmed them recently.
    ///
    /// - Returns: whether a transfer was started.
    mutating func offer(to link: Link, now: Instant) -> Bool {
        guard authors.contains(link.node), streams[link.id]?.isIdle == true else { return false }
        if let last = confirmedAt[link.node], now.since(last) < resendInterval { return false }
        streams[link.id]?.begin()
        return true
    }

    mutating func readNext(for link: Link, _ out: inout Output) {
        if let page = streams[link.id]?.next(of: link.node) {
            out.request(.readStream(link.id, page))
        }
    }

    mutating func didRead(rest: StreamRequest?, for id: LinkID) { streams[id]?.didRead(rest: rest) }

    /// Call this before sending a ping. On a multiplexed link an ordinary ping may overtake
    /// commits, so an ordered one is added.
    mutating func requestConfirmation(on link: Link, _ out: inout Output) {
        if link.isMultiplexed, streams[link.id]?.isSent == true {
            out.send(.ping(LinkMessage.orderedPing), to: link.id)
        }
        streams[link.id]?.pinged()
    }

    mutating func confirmed(on link: Link, now: Instant) {
        if streams[link.id]?.receivedPong() == true { confirmedAt[link.node] = now }
    }
}
