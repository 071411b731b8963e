// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication
internal import MeshTrust

/// The part of a log from one sequence number, exclusive, to another.
struct LogTail {
    let log: LogName
    let after: UInt64
    let through: UInt64
}

/// Sends commits within each peer's flow-control credit, and queues the streams that wait for it.
struct CommitSender {
    private struct State {
        let isMultiplexed: Bool
        var window: SendWindow
        var outbox: Outbox
        var load: ScopeLoad = ScopeLoad()
        /// How far the logs of groups that this site has left were queued.
        var withdrawn: [LogName: UInt64] = [:]
        var recordsSent: UInt64 = 0

        /// On a multiplexed link, a scope with little in flight may use the reserve, so that
        /// another scope's backlog does not block it.
        func hasCredit(for scope: Scope?) -> Bool {
            if window.hasCredit { return true }
            guard isMultiplexed, window.hasReserve, let scope else { return false }
            return load.bytes(of: scope) < window.inFlight / 16
        }
    }

    private let limits: EngineLimits
    private var states: [LinkID: State] = [:]
    /// Each link's share of the budget, in bytes. It limits both directions.
    private var share: Int

    init(limits: EngineLimits) {
        self.limits = limits
        share = limits.bytesInFlight
    }

    var isOverLimit: Bool { states.values.contains { $0.outbox.count > limits.streams } }

    func hasCredit(_ id: LinkID, for scope: Scope? = nil) -> Bool {
        states[id]?.hasCredit(for: scope) ?? false
    }

    /// Whether no stream is queued or being read.
    func isDrained(_ id: LinkID) -> Bool { states[id]?.outbox.isEmpty ?? true }

    func recordsSent(_ id: LinkID) -> UInt64 { states[id]?.recordsSent ?? 0 }

    func recordsInFlight(_ id: LinkID) -> UInt64 { states[id]?.window.recordsInFlight ?? 0 }

    mutating func add(_ link: Link) {
        states[link.id] = State(
            isMultiplexed: link.isMultiplexed, window: SendWindow(limit: limits.bytesInFlight),
            outbox: Outbox(isFair: link.isMultiplexed))
    }

    mutating func remove(_ id: LinkID) { states[id] = nil }

    /// - Returns: whether the share has changed, so that every link needs `updateWindow`.
    mutating func divideBudget(among linkCount: Int) -> Bool {
        let previous: Int = share
        share = limits.part(ofLinks: linkCount)
        return share != previous
    }

    /// Applies the current share to a link and advertises it, and returns whether it was new.
    mutating func updateWindow(_ id: LinkID, _ out: inout Output) -> Bool {
        guard let old = states[id]?.window.share, old != share else { return false }
        states[id]?.window.share = share
        out.send(.window(UInt32(clamping: share)), to: id)
        return true
    }

    mutating func receive(credit: Int, on id: LinkID) { states[id]?.window.credit(credit) }

    mutating func receive(window: Int, on id: LinkID) { states[id]?.window.advertise(window) }

    /// The caller checks the credit first.
    mutating func send(
        _ message: CommitsMessage, encoded: [UInt8], to id: LinkID, _ out: inout Output
    ) {
        guard let index = states.index(forKey: id) else { return }
        Self.charge(&states.values[index], for: message, byteCount: encoded.count)
        out.send(.commits(encoded), to: id)
    }

    private static func charge(_ state: inout State, for message: CommitsMessage, byteCount: Int) {
        state.window.sent(byteCount, records: message.userRecordCount)
        if state.isMultiplexed {
            state.load.add(byteCount, to: message.scope, inFlight: state.window.inFlight)
        }
        state.recordsSent += message.recordCount
    }

    /// Streams beyond the limit are dropped. A later anti-entropy round finds them again.
    mutating func queue(_ streams: [StreamRequest], to id: LinkID, _ out: inout Output) {
        let dropped: Int = states[id]?.outbox.add(streams, limit: limits.streams) ?? 0
        if dropped > 0 { out.count(.streamOverLimit, UInt64(dropped)) }
    }

    /// Queues the part of a former group's log that this link has not carried, if there is any.
    mutating func queue(withdrawn tail: LogTail, to id: LinkID, _ out: inout Output) -> Bool {
        let start: UInt64 = max(states[id]?.withdrawn[tail.log] ?? 0, tail.after)
        guard start < tail.through else { return false }
        states[id]?.withdrawn[tail.log] = tail.through
        queue([.tail(tail.log.scope, tail.log.author, after: start)], to: id, &out)
        return true
    }

    /// Queues this server's own log, with its superseded cells, for a neighbour that asks for it.
    ///
    /// - Returns: whether the request was accepted.
    mutating func receive(
        backfill log: LogName, _ range: ClosedRange<UInt64>, on link: Link, own: Certificate,
        _ out: inout Output
    ) -> Bool {
        guard link.sharesClients, log.author.node == own.node else {
            out.count(.streamNotGranted)
            return false
        }
        guard states[link.id]?.outbox.isBackfilling(log) == false else { return false }
        let (after, through) = (range.lowerBound - 1, range.upperBound)
        queue([.backfill(log.scope, log.author, after: after, through: through)], to: link.id, &out)
        return true
    }

    /// Has the store read one chunk of the next stream that has credit and that the peer may read.
    mutating func readNext(for link: Link, _ out: inout Output) {
        guard !isDrained(link.id), let withdrawn = states[link.id]?.withdrawn else { return }
        // A copy of the state must not outlive this block, or the outbox would be copied below.
        if let state = states[link.id], !state.window.hasCredit {
            guard state.window.hasReserve, states[link.id]?.outbox.prefer(state.hasCredit) == true
            else { return }
        }
        let next = states[link.id]?.outbox.next { request in
            guard let scope = request.scope, !link.certificate.allows(.read, scope) else {
                return false
            }
            return !withdrawn.keys.contains { $0.scope == scope }
        }
        if let next, next.refused > 0 { out.count(.streamNotGranted, UInt64(next.refused)) }
        guard let stream = next?.stream else { return }
        out.request(.readStream(link.id, link.sharesClients ? stream.forNeighbour : stream))
    }

    mutating func didRead(rest: StreamRequest?, for id: LinkID) {
        states[id]?.outbox.read(rest: rest)
    }
}
