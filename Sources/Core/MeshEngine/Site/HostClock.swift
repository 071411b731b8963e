// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshTrust

/// What this host's clock shows, and whether its peers say that it is wrong.
///
/// Alarms and schedules follow `verdict`. The timestamps of records are corrected only by a
/// majority of at least two peers, so that one wrong centre cannot move them.
struct HostClock {
    /// A difference that nobody needs to hear of.
    static let tolerance = Duration.seconds(120)
    /// How long peers get to answer after a start, or after the clock was set.
    static let checkTimeout = Duration.seconds(15)

    var verdict = ClockVerdict()
    /// Whether other servers take their time from this one.
    var isTimeSource = false
    private var shown: (wall: UInt64, at: Instant)?
    /// When the clock was first read, or last set.
    private(set) var steadySince: Instant?
    private var correction = Duration.zero

    /// The host's clock shows so many milliseconds since 1970.
    ///
    /// - Returns: whether somebody has set it: what peers said of it holds no more.
    mutating func shows(_ wall: UInt64, now: Instant) -> Bool {
        defer { shown = (wall, now) }
        let isSet = self.wall(now: now).map { max(wall, $0) - min(wall, $0) > 10_000 } ?? false
        if isSet || steadySince == nil { (steadySince, verdict) = (now, ClockVerdict()) }
        return isSet
    }

    /// What it shows now; nil if it was never read.
    func wall(now: Instant) -> UInt64? {
        shown.map { $0.wall &+ UInt64(now.since($0.at).nanoseconds / 1_000_000) }
    }

    static func agrees(_ offset: Duration) -> Bool {
        (.zero - tolerance...tolerance).contains(offset)
    }

    /// What to add to the clock for servers that rely on it; nil while that is not known.
    var servedOffset: Duration? {
        guard isTimeSource else { return .zero }
        return verdict.standing == .unchecked ? nil : verdict.error ?? .zero
    }

    /// How far most of at least two peers are ahead of this host's clock; nil if they are not.
    private static func error(by offsets: [Duration]) -> Duration? {
        let sorted = offsets.sorted()
        let off = sorted.count { !agrees($0) }
        guard sorted.count >= 2, off * 2 > sorted.count else { return nil }
        return sorted[sorted.count / 2]
    }

    /// Works out the correction of timestamps.
    ///
    /// - Parameter offsets: how far each peer's clock is before this host's.
    /// - Returns: the correction, where it has changed by more than a second.
    mutating func judge(_ offsets: [Duration]) -> Duration? {
        let wanted = .zero - (Self.error(by: offsets) ?? .zero)
        let change = wanted - correction
        guard change > .seconds(1) || change < .seconds(-1) else { return nil }
        correction = wanted
        return wanted
    }
}

extension Engine {
    /// How far the right time is ahead of this host's clock; nil unless that clock is wrong.
    package var clockError: Duration? { clock.verdict.error }

    /// Nil before the first tick.
    package func clockReading(now: Instant) -> ClockReading? {
        clock.wall(now: now).map {
            ClockReading(wall: $0, at: now, standing: clock.verdict.standing)
        }
    }

    /// Compares clocks with every peer again if this host's has been set.
    mutating func look(atClock wall: UInt64, _ now: Instant) {
        guard clock.shows(wall, now: now) else { return }
        for id in links.keys.sorted() {
            links[id]?.liveness.forgetClock()
            links[id]?.liveness.hurry(now: now)
            sendClock(to: id, now)
        }
    }

    /// Weighs the peers' clocks, and passes a new result on to the servers that rely on this one.
    mutating func judgeClock(_ now: Instant) {
        let witnesses = links.values.compactMap { witness($0) }
        if let correction = clock.judge(witnesses.map(\.offset)) {
            emit(.correctClock(by: correction))
        }
        let (isCentral, ownNode) = (own.ticket.isCentral, own.node)
        let waited = now.since(clock.steadySince ?? now)
        let isAlone = waited >= .seconds(1) && membership.byNode.keys.allSatisfy { $0 == ownNode }
        let isAnswered = links.isEmpty ? isAlone : witnesses.count == links.count
        let before = clock.servedOffset
        clock.verdict.update(
            witnesses, isCentral: isCentral,
            isComplete: waited >= HostClock.checkTimeout || (isCentral && isAnswered))
        clock.isTimeSource =
            isCentral || clock.verdict.source == .central
            || links.values.contains { $0.peer.certificate.ticket.isCentral }
        guard let after = clock.servedOffset,
            before.map({ HostClock.agrees((after - $0) * 4) }) != true
        else { return }
        for id in links.keys.sorted() { sendClock(to: id, now) }
    }

    /// A central server gets the raw clock, so that it can name a wrong one. Any other peer gets
    /// the corrected time, so that a gateway's wrong clock does not spread through its site.
    mutating func sendClock(to id: LinkID, _ now: Instant) {
        guard let wall = clock.wall(now: now), let link = links[id],
            let offset = link.peer.certificate.ticket.isCentral ? .zero : clock.servedOffset
        else { return }
        let corrected = Int64(clamping: wall) &+ offset.nanoseconds / 1_000_000
        send(id, .clock(UInt64(clamping: corrected)))
    }

    private func witness(_ link: LinkState) -> ClockVerdict.Witness? {
        guard let offset = link.liveness.clockOffset else { return nil }
        var rank = ClockVerdict.Witness.Rank.other
        if link.peer.certificate.ticket.isCentral {
            rank = .central
        } else if link.site == own.ticket.site,
            membership.member(link.node)?.presence?.wan == .linked
        {
            rank = .relay
        }
        return ClockVerdict.Witness(offset: offset, site: link.site, rank: rank)
    }
}
