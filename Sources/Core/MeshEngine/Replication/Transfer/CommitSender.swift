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

/// Sends commits within each peer's flow-control credit. A new commit is pushed from memory. Older
/// ones are queued as *streams*: requests such as "log L after 100", read from disk page by page.
///
/// A large file is a long series of commits (file chunks), which must not delay other records.
/// `ChunkPacer` therefore keeps few chunks in flight, and the rest of their log is *deferred*: it
/// is sent as capacity allows, and anti-entropy rounds do not wait for it.
struct CommitSender {
    private struct State {
        let isMultiplexed: Bool
        var window: SendWindow
        var outbox: Outbox
        var pacer: ChunkPacer
        var deferred: DeferredLogs = DeferredLogs()
        /// If we push commit 9 while a stream is still reading commit 5, the peer drops commit 9 as
        /// out of order. This lists such logs. Normally the next anti-entropy round resends the
        /// commit. During a file transfer, the logs move to `deferred` and need no round.
        var pushedOutOfOrder: DeferredLogs = DeferredLogs()
        /// The outbox and the deferred logs take turns.
        var isDeferredNext: Bool = false
        /// Whether a round has ended without waiting for a deferred log.
        var needsAnotherRound: Bool = false
        var load: ScopeLoad = ScopeLoad()
        /// After this site leaves a group of sites, its earlier writes to the group must still
        /// reach the centre. This is the last sequence number queued for each such log.
        var formerGroupLogs: [LogName: UInt64] = [:]
        var recordsSent: UInt64 = 0
        var rate: TransferRate = TransferRate()

        /// On a multiplexed link, a scope with under a sixteenth of the bytes in flight may exceed
        /// the window by a reserve, so that another scope's backlog does not block it.
        func hasCredit(for scope: Scope?) -> Bool {
            if window.hasCredit { return true }
            guard isMultiplexed, window.hasReserve, let scope else { return false }
            return load.bytes(of: scope) < window.inFlight / 16
        }

        func maySend(_ entry: DeferredLogs.Entry) -> Bool {
            hasCredit(for: entry.log.scope)
                && (!entry.isPaced || window.hasRoomForChunk(limit: pacer.limit))
        }

        func mayRead(_ scope: Scope, as peer: Certificate) -> Bool {
            peer.allows(.read, scope) || formerGroupLogs.keys.contains { $0.scope == scope }
        }

        mutating func nextDeferred(for peer: Certificate) -> StreamRequest? {
            var logs: DeferredLogs = deferred
            logs.removeAll { !mayRead($0, as: peer) }
            let stream: StreamRequest? = logs.next { maySend($0) }
            deferred = logs
            return stream
        }

        mutating func nextQueued(for peer: Certificate, _ out: inout Output) -> StreamRequest? {
            // Moved out, so that the closures can read this state without copying the queues.
            var queues: Outbox = exchange(&outbox, with: Outbox())
            defer { outbox = queues }
            if !window.hasCredit {
                guard window.hasReserve, queues.moveToFront({ hasCredit(for: $0) })
                else { return nil }
            }
            let next = queues.next { request in
                request.scope.map { !mayRead($0, as: peer) } ?? false
            }
            if next.refused > 0 { out.count(.streamNotGranted, UInt64(next.refused)) }
            return next.stream
        }

        mutating func nextRead(for peer: Certificate, _ out: inout Output) -> StreamRequest? {
            guard !outbox.isReading, !deferred.isReading else { return nil }
            defer { isDeferredNext = !deferred.isReading }
            if isDeferredNext, let stream = nextDeferred(for: peer) { return stream }
            if let stream = nextQueued(for: peer, &out) { return stream }
            return nextDeferred(for: peer)
        }

        mutating func didRead(_ messages: [CommitsMessage], rest: StreamRequest?, seen: SeenLogs)
            -> [CommitsMessage]
        {
            if deferred.isReading { return deferred.didRead(messages, hasMore: rest != nil) }
            var rest: StreamRequest? = rest
            if let lastRead = messages.last(where: \.advancesLog) {
                let entry = DeferredLogs.Entry(
                    log: lastRead.log, after: lastRead.through, isPaced: lastRead.hasFileChunk)
                if case .tail? = rest, entry.isPaced, deferred.add(entry) {
                    // The stream reached a file, and `deferred` had room for the rest of the log.
                    rest = nil
                    needsAnotherRound = true
                } else if rest == nil, isMultiplexed,
                    seen.frontier(of: lastRead.log) > lastRead.through
                {
                    // The stream has ended, but the log grew while it was being read.
                    _ = pushedOutOfOrder.add(entry)
                }
            }
            outbox.didRead(rest: rest)
            if !deferred.isEmpty { deferred.add(contentsOf: pushedOutOfOrder) }
            if !deferred.isEmpty || outbox.isEmpty { pushedOutOfOrder = DeferredLogs() }
            return messages
        }
    }

    private let limits: EngineLimits
    private var states: [LinkID: State] = [:]
    /// The bytes that each link may have in flight in either direction, out of a common budget.
    private var windowPerLink: Int

    init(limits: EngineLimits) {
        self.limits = limits
        windowPerLink = limits.bytesInFlight
    }

    var isOverLimit: Bool { states.values.contains { $0.outbox.count > limits.streams } }

    func hasCredit(_ id: LinkID, for scope: Scope? = nil) -> Bool {
        states[id]?.hasCredit(for: scope) ?? false
    }

    /// Whether no stream is queued or being read.
    func isDrained(_ id: LinkID) -> Bool {
        hasSentQueued(id) && (states[id]?.deferred.isEmpty ?? true)
    }

    func isDeferring(_ log: LogName, on id: LinkID) -> Bool {
        states[id]?.deferred.contains(log) ?? false
    }

    /// Whether the outbox is empty. Deferred logs may remain, as a round does not wait for them.
    func hasSentQueued(_ id: LinkID) -> Bool { states[id]?.outbox.isEmpty ?? true }

    func recordsSent(_ id: LinkID) -> UInt64 { states[id]?.recordsSent ?? 0 }

    func transferRate(_ id: LinkID) -> TransferRate { states[id]?.rate ?? TransferRate() }

    func recordsInFlight(_ id: LinkID) -> UInt64 { states[id]?.window.recordsInFlight ?? 0 }

    mutating func add(_ link: Link) {
        states[link.id] = State(
            isMultiplexed: link.isMultiplexed, window: SendWindow(limit: limits.bytesInFlight),
            outbox: Outbox(isFair: link.isMultiplexed),
            pacer: ChunkPacer(roundTrip: link.origin.roundTrip))
    }

    mutating func remove(_ id: LinkID) { states[id] = nil }

    /// - Returns: whether `windowPerLink` has changed, so that every link needs `updateWindow`.
    mutating func divideBudget(among linkCount: Int) -> Bool {
        let previous: Int = windowPerLink
        windowPerLink = limits.share(amongLinks: linkCount)
        return windowPerLink != previous
    }

    /// Applies `windowPerLink` to a link and advertises it, and returns whether it was new.
    mutating func updateWindow(_ id: LinkID, _ out: inout Output) -> Bool {
        guard let old = states[id]?.window.share, old != windowPerLink else { return false }
        states[id]?.window.share = windowPerLink
        out.send(.window(UInt32(clamping: windowPerLink)), to: id)
        return true
    }

    mutating func receive(credit: Int, on id: LinkID, now: Instant) {
        let before: UInt64 = recordsInFlight(id)
        states[id]?.window.credit(credit)
        let after: UInt64 = recordsInFlight(id)
        if after == 0, isDrained(id) {
            states[id]?.rate = TransferRate()
        } else {
            states[id]?.rate.confirmed(before - min(before, after), now: now)
        }
        states[id]?.pacer.credited(credit, now: now)
    }

    mutating func measured(roundTrip: Duration, on id: LinkID) {
        states[id]?.pacer.measured(roundTrip: roundTrip)
    }

    mutating func receive(window: Int, on id: LinkID) { states[id]?.window.advertise(window) }

    /// Defers a new commit if its log is already deferred, or a file transfer leaves it no credit.
    ///
    /// - Returns: true if the commit was deferred. The caller must then not push the commit.
    mutating func deferIfBlocked(_ message: CommitsMessage, isFileChunk: Bool, on id: LinkID)
        -> Bool
    {
        guard isFileChunk || states[id]?.deferred.isEmpty == false else { return false }
        let entry = DeferredLogs.Entry(log: message.log, after: message.after, isPaced: isFileChunk)
        if !isDeferring(entry.log, on: id), states[id]?.maySend(entry) == true { return false }
        return states[id]?.deferred.add(entry) ?? false  // `add` fails if the list is full.
    }

    /// The caller checks the credit first.
    mutating func send(
        _ message: CommitsMessage, encoded: [UInt8], to id: LinkID, _ out: inout Output
    ) {
        guard let index = states.index(forKey: id) else { return }
        Self.charge(&states.values[index], for: message, byteCount: encoded.count)
        out.send(.commits(encoded), to: id)
    }

    private static func charge(_ state: inout State, for message: CommitsMessage, byteCount: Int) {
        state.window.sent(
            byteCount, records: message.userRecordCount, isChunk: message.hasFileChunk)
        if state.isMultiplexed {
            state.load.add(byteCount, to: message.scope, inFlight: state.window.inFlight)
        }
        state.recordsSent &+= message.userRecordCount
    }

    /// Streams beyond the limit are dropped. A later anti-entropy round finds them again.
    mutating func queue(_ streams: [StreamRequest], to id: LinkID, _ out: inout Output) {
        let dropped: Int = states[id]?.outbox.add(streams, limit: limits.streams) ?? 0
        if dropped > 0 { out.count(.streamOverLimit, UInt64(dropped)) }
    }

    /// Queues what a round has found missing. A deferred log continues from the position found.
    mutating func queue(missing streams: [StreamRequest], to id: LinkID, _ out: inout Output) {
        var others: [StreamRequest] = []
        for stream in streams {
            if case .tail(let scope, let author, let after) = stream,
                states[id]?.deferred.reposition(LogName(scope: scope, author: author), after: after)
                    == true
            {
                states[id]?.needsAnotherRound = true  // The log was already deferred.
            } else {
                others.append(stream)
            }
        }
        queue(others, to: id, &out)
    }

    /// Returns true, once, if a round ended without waiting for a deferred log.
    mutating func takeRoundRequest(_ id: LinkID) -> Bool {
        defer { states[id]?.needsAnotherRound = false }
        return states[id]?.needsAnotherRound ?? false
    }

    /// Queues the unsent part of `tail` (see `formerGroupLogs`). Returns false if none is left.
    mutating func queue(ofFormerGroup tail: LogTail, to id: LinkID, _ out: inout Output) -> Bool {
        let start: UInt64 = max(states[id]?.formerGroupLogs[tail.log] ?? 0, tail.after)
        guard start < tail.through else { return false }
        states[id]?.formerGroupLogs[tail.log] = tail.through
        queue([.tail(tail.log.scope, tail.log.author, after: start)], to: id, &out)
        return true
    }

    /// Resends a range of our own log, including overwritten counter records. A peer needs these
    /// records to recognise a client's retry, so only a peer that serves our clients may ask.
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

    /// Has the store read one page of the next stream that has credit and that the peer may read.
    mutating func readNext(for link: Link, _ out: inout Output) {
        guard !isDrained(link.id),
            let stream = states[link.id]?.nextRead(for: link.certificate, &out)
        else { return }
        out.request(.readStream(link.id, link.sharesClients ? stream.withRetryHistory : stream))
    }

    /// - Returns: the messages that are still worth sending.
    mutating func didRead(
        _ messages: [CommitsMessage], rest: StreamRequest?, seen: SeenLogs, for id: LinkID
    ) -> [CommitsMessage] {
        states[id]?.didRead(messages, rest: rest, seen: seen) ?? []
    }
}
