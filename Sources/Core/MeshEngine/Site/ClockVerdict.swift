// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What the peers' clocks say about this host's. An offset is positive if the peers are ahead.
package enum ClockStatus: Equatable, Sendable {
    /// The server has just started or its clock was set, and peers may still answer.
    case unchecked
    /// No peer has answered.
    case unconfirmed
    case confirmed
    /// Peers disagree, but nothing shows which side is right.
    case disputed(Duration)
    case wrong(Duration)
}

/// This host's clock at one moment.
package struct ClockReading: Sendable {
    /// Milliseconds since 1970, uncorrected.
    package let wall: UInt64
    package let at: Instant
    package let status: ClockStatus
    /// Whether a central server's time, direct or relayed, decided the status.
    package let isCheckedByCentre: Bool
}

/// Judges this host's clock by those of its peers, the witnesses. It ranks them as NTP ranks
/// strata: central servers first, then the site servers that are linked to a central server. Among
/// servers of one rank, and when this server is itself central, the majority decides.
struct ClockVerdict {
    struct Witness {
        enum Rank {
            case central
            /// A server of this site that is linked to a central server, and passes on its time.
            case relay
            case other
        }

        let offset: Duration
        let site: String
        let rank: Rank
    }

    private(set) var status = ClockStatus.unchecked
    /// The rank of the clocks that decided; nil if they did not outrank this server's.
    private(set) var decidingRank: Witness.Rank?

    /// How far the right time is ahead of this host's clock; nil unless that clock is wrong.
    var error: Duration? {
        if case .wrong(let offset) = status { offset } else { nil }
    }

    /// - Parameters:
    ///   - isComplete: whether to stop waiting for further witnesses.
    ///   - mayDispute: whether to stop waiting for a majority that would settle a dispute.
    mutating func update(
        _ witnesses: [Witness], isCentral: Bool, isComplete: Bool, mayDispute: Bool = true
    ) {
        for rank in [Witness.Rank.central, .relay] where !isCentral {
            let offsets = witnesses.filter { $0.rank == rank }.map(\.offset)
            guard !offsets.isEmpty else { continue }
            decidingRank = rank
            status = Self.dissent(offsets).map { .wrong($0) } ?? .confirmed
            return
        }
        // A central server's or relay's verdict outlasts an outage, until this host's clock is set.
        guard decidingRank == nil else { return }
        let votes = isCentral ? Self.votesBySite(witnesses) : witnesses.map(\.offset)
        let dissent = Self.dissent(votes)
        if let dissent, Self.hasMajority(for: dissent, among: votes) {
            status = .wrong(dissent)
        } else if dissent != nil, !mayDispute {
            status = .unchecked
        } else if isComplete || status != .unchecked {
            status = dissent.map { .disputed($0) } ?? (votes.isEmpty ? .unconfirmed : .confirmed)
        }
    }

    private static func hasMajority(for offset: Duration, among votes: [Duration]) -> Bool {
        votes.count >= 2 && votes.count(where: { HostClock.agrees($0 - offset) }) * 2 > votes.count
    }

    /// The median of the offsets that disagree with this host's clock, if most of them do.
    private static func dissent(_ offsets: [Duration]) -> Duration? {
        let disagreeing = offsets.filter { !HostClock.agrees($0) }.sorted()
        return disagreeing.count * 2 > offsets.count ? disagreeing[disagreeing.count / 2] : nil
    }

    /// The servers of a site often share a time source, so together they have one vote.
    private static func votesBySite(_ witnesses: [Witness]) -> [Duration] {
        let sites = Dictionary(grouping: witnesses.filter { $0.rank != .central }, by: \.site)
        return witnesses.filter { $0.rank == .central }.map(\.offset)
            + sites.values.map { dissent($0.map(\.offset)) ?? .zero }
    }
}
