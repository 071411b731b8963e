// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication
internal import MeshTrust

/// What the engine keeps of one link: a machine for each matter that the link is about.
struct LinkState {
    var peer: LinkMachine.Peer
    let origin: LinkOrigin
    let since: Instant
    /// Whether the transport interleaves scopes and lets control messages overtake them.
    let isMultiplexed: Bool

    var liveness: Liveness
    var beacons = BeaconTrail()
    var reports = ReportThrottle()
    var strikes = Strikes()
    var introductions = Introductions()
    var revocationsShown = 0
    var secretsShown = 0
    var keysTaken = 0
    var keysWanted = 0
    /// Rights that the peer wants and that it has not been given or refused yet.
    var rightsWanted = 0
    /// The peer said goodbye.
    var isLeaving = false
    /// The peer is to leave the mesh for good: nobody else may rely on it.
    var isToLeave = false

    /// Of each link one end asks: the one that dialled it.
    private enum Role {
        case asks(Asking)
        case answers(Answering)
    }

    private var role: Role
    var wish = Wish()
    var coverage = Coverage()
    var descentPauses = DescentPauses()
    /// Whether the comparison that goes on began before the last write was taken, so that it is no
    /// proof for a node that leaves.
    var isProofTooOld = false
    /// The ends of the unconfirmed logs when the current rounds with a central server began.
    var unsentAtSync: [LogName: UInt64]?

    /// How far the logs of groups that this site has left were sent.
    var drained: [LogName: UInt64] = [:]

    var outbox: Outbox
    var pushed = PushedRuns()
    var load = ScopeLoad()
    var losers = LosersOffer()
    var credit: CreditWindow
    var parked = ParkedMessages()
    var branch = Branch()
    var recordsSent: UInt64 = 0

    init(
        _ peer: LinkMachine.Peer, _ origin: LinkOrigin, home: String, limits: EngineLimits,
        now: Instant
    ) {
        self.peer = peer
        self.origin = origin
        since = now
        isMultiplexed = peer.isMultiplexed(from: home)
        outbox = Outbox(isFair: isMultiplexed)
        liveness = Liveness(estimate: origin.roundTrip, now: now)
        credit = CreditWindow(limit: limits.bytesInFlight)
        role = origin.dialled == nil ? .answers(Answering()) : .asks(Asking(now: now))
        if origin.isMetered { meter() }
    }

    var isMetered: Bool { liveness.isMetered }

    /// Has no effect within a site, or with a version 1 peer, which would time out.
    mutating func meter() { liveness.isMetered = isMultiplexed }

    var asking: Asking? {
        get { if case .asks(let asking) = role { asking } else { nil } }
        set { if let newValue { role = .asks(newValue) } }
    }

    var answering: Answering? {
        get { if case .answers(let answering) = role { answering } else { nil } }
        set { if let newValue { role = .answers(newValue) } }
    }

    var node: NodeID { peer.certificate.node }
    var site: String { peer.certificate.ticket.site }

    /// Whether time alone gives this end something to do: of very many links few have anything.
    func isDue(isNear: Bool, _ tuning: EngineTuning, now: Instant) -> Bool {
        liveness.isDue(isNear: isNear, tuning, now: now) || branch.isAwaiting || !parked.isEmpty
            || wish.isDue(pause: tuning.syncPause, now: now)
            || asking?.isResting == false || asking?.isDue(now: now) == true
    }

    /// Whether records of a scope may be sent. One scope's backlog cannot use the credit reserve.
    func hasRoom(for scope: Scope?) -> Bool {
        if credit.hasRoom { return true }
        guard isMultiplexed, credit.hasReserve, let scope else { return false }
        return load.bytes(of: scope) < credit.inFlight / 16
    }

    var isComparing: Bool { asking?.isResting == false || answering?.isResting == false }
    var isSyncing: Bool { isComparing || !outbox.isEmpty }
}
