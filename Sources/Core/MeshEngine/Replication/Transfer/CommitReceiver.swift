// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication
internal import MeshTrust

/// Passes peers' commits to the store, and retries those that arrive before a dependency.
///
/// Such a message is first parked, because its dependency is probably on its way over another link.
/// If that takes too long, the message is dropped and its log backs off in `pausedLogs`, after
/// which anti-entropy fetches it again.
struct CommitReceiver {
    /// Something that commits may have been waiting for.
    enum Arrival {
        /// A log is stored up to a sequence number.
        case log(LogName, frontier: UInt64)
        /// Headers prove how far a log goes, although its commits are waiting or lost.
        case headers(LogName, through: UInt64)
        /// A commit that lists an author's old logs has replaced them, so no peer will send them.
        case lineageSummary(LogName)
        case policy
        case revocation

        fileprivate func satisfies(_ dependency: Dependency) -> Bool {
            switch (self, dependency) {
            case (.log(let log, let end), .record(let needed, let sequence)),
                (.headers(let log, let end), .record(let needed, let sequence)):
                log == needed && sequence <= end
            case (.lineageSummary(let summary), .record(let needed, _)):
                needed.scope == summary.scope && needed.author.node == summary.author.node
            case (.policy, .policy), (.revocation, .revocation): true
            default: false
            }
        }
    }

    private struct State {
        var window: ReceiveWindow
        var parked: ParkedMessages = ParkedMessages()
    }

    private(set) var pausedLogs: PausedLogs
    private let windowMax: Int
    private let tuning: EngineTuning
    private var states: [LinkID: State] = [:]
    /// Includes every link with messages that await an `Arrival`, which then visits no other link.
    private var linksWithParked: Set<LinkID> = []

    init(limits: EngineLimits, tuning: EngineTuning) {
        pausedLogs = PausedLogs(limit: limits.logsPaused)
        windowMax = limits.bytesInFlight
        self.tuning = tuning
    }

    var isOverLimit: Bool { states.values.contains { $0.window.pending.bytes > 2 * windowMax } }

    /// Whether none of the peer's messages is in the store's queue or parked.
    func isIdle(_ id: LinkID) -> Bool { states[id]?.window.pending.messages == 0 }

    func hasParked(_ id: LinkID) -> Bool { states[id]?.parked.isEmpty == false }

    mutating func add(_ id: LinkID) { states[id] = State(window: ReceiveWindow(limit: windowMax)) }

    mutating func remove(_ id: LinkID) {
        states[id] = nil
        linksWithParked.remove(id)
    }

    mutating func receive(
        commits bytes: [UInt8], on link: Link, now: Instant, _ out: inout Output
    ) throws(PeerFault) {
        let message: CommitsMessage = try PeerFault.decode(
            bytes, with: CommitsMessage.init(decoding:), as: .records, counting: .commitsMalformed)
        let isWithinCredit: Bool = states[link.id]?.window.received(bytes.count) == true
        guard isWithinCredit else { throw .violation(.overCredit, .commitsOverCredit) }
        let relay: ReceivedCommits.Sender = link.sharesClients ? .neighbour : .otherSite
        let sender: ReceivedCommits.Sender = link.node == message.author.node ? .author : relay
        let request = IngestRequest(
            received: ReceivedCommits(message, from: sender), byteCount: bytes.count)
        // A message may not overtake a parked one of the same log.
        if let need = states[link.id]?.parked.blockingNeed(message) {
            park(request, until: need, on: link.id, now: now)
        } else {
            out.emit(.ingest(link.id, request))
        }
    }

    /// Handles the store's result: parks the message, or returns its flow-control credit.
    ///
    /// - Returns: false if the message was parked.
    mutating func finishIngest(
        _ request: IngestRequest, outcome: IngestOutcome, on id: LinkID,
        credentials: inout CredentialExchange, now: Instant, _ out: inout Output
    ) -> Bool {
        let log: LogName = request.message.log
        if let need = need(of: log, outcome, on: id, credentials: &credentials, &out) {
            park(request, until: need, on: id, now: now)
            return false
        }
        returnCredit(for: request, on: id, &out)
        if let dependency = outcome.waitsFor {
            backOff(log, cause: .waits(dependency), now: now, &out)
        }
        if let refusal = outcome.refusal {
            out.count(refused: refusal)
            if refusal.blocksLog { backOff(log, cause: .blocked(refusal), now: now, &out) }
        }
        return true
    }

    /// Returns what a message should be parked for, and requests it if it is a certificate.
    private func need(
        of log: LogName, _ outcome: IngestOutcome, on id: LinkID,
        credentials: inout CredentialExchange, _ out: inout Output
    ) -> ParkedMessages.Need? {
        guard states[id] != nil else { return nil }
        guard outcome.refusal == .authorUnknown else {
            // If the log has backed off before, its dependency is not on its way.
            return outcome.waitsFor.flatMap { pausedLogs.all[log] == nil ? .other($0) : nil }
        }
        let author: NodeID = log.author.node
        // The peer's certificate for this author did not help, so asking again would loop.
        guard !credentials.hasReceivedCertificate(of: author, on: id) else {
            out.count(.authorStillUnknown)
            return nil
        }
        if states[id]?.parked.waits(for: .certificate(author)) == false {
            credentials.requestCertificate(of: author, on: id, &out)
        }
        return .certificate(author)
    }

    /// Retries the parked messages that an arrival satisfies, and ends the back-off of such logs.
    ///
    /// - Returns: whether a back-off ended, so that anti-entropy should fetch its log.
    mutating func resume(after arrival: Arrival, _ out: inout Output) -> Bool {
        for id in linksWithParked.sorted() {
            retry(on: id, &out) { need in
                guard case .other(let dependency) = need else { return false }
                return arrival.satisfies(dependency)
            }
            if !hasParked(id) { linksWithParked.remove(id) }
        }
        if case .log(let log, let frontier) = arrival {
            return pausedLogs.advanced(log, to: frontier)
        }
        return pausedLogs.resume { _, cause in
            if case .waits(let dependency) = cause { arrival.satisfies(dependency) } else { false }
        }
    }

    /// Retries an author's messages after its certificate has arrived. The certificate may add
    /// grants, so the author's refused logs resume too. Returns whether any log resumed.
    mutating func resume(author: NodeID, on id: LinkID, _ out: inout Output) -> Bool {
        guard states[id] != nil else { return false }
        retry(on: id, &out) { $0 == .certificate(author) }
        return pausedLogs.resume { log, cause in
            if case .blocked = cause { log.author.node == author } else { false }
        }
    }

    /// Resumes the refused logs of group scopes, after an operator has changed the groups.
    ///
    /// - Returns: whether any log was blocked.
    mutating func resumeGroupLogs() -> Bool {
        pausedLogs.resume { log, cause in
            if case .blocked = cause { log.scope.hasGroupAudience } else { false }
        }
    }

    /// Drops the messages that have been parked for too long, and returns whether there were any.
    mutating func dropExpired(
        on id: LinkID, liveness: Liveness, credentials: inout CredentialExchange, now: Instant,
        _ out: inout Output
    ) -> Bool {
        guard hasParked(id) else { return false }
        let expired: [ParkedMessages.Entry] =
            states[id]?.parked.takeExpired(
                now: now, certificates: liveness.timeout(atLeast: tuning.certificateTimeout),
                others: tuning.dependencyTimeout) ?? []
        for entry in expired {
            switch entry.need {
            case .certificate(let node):
                out.count(refused: .authorUnknown)
                credentials.cancelRequest(for: node, on: id)
            case .other(let dependency):
                backOff(entry.log, cause: .waits(dependency), now: now, &out)
            }
            returnCredit(for: entry.request, on: id, &out)
        }
        return !expired.isEmpty
    }

    private mutating func park(
        _ request: IngestRequest, until need: ParkedMessages.Need, on id: LinkID, now: Instant
    ) {
        states[id]?.parked.add(request, need, now: now)
        if case .other = need { linksWithParked.insert(id) }
    }

    private mutating func retry(
        on id: LinkID, _ out: inout Output, where isReady: (ParkedMessages.Need) -> Bool
    ) {
        for request in states[id]?.parked.take(where: isReady) ?? [] {
            out.emit(.ingest(id, request))
        }
    }

    private mutating func backOff(
        _ log: LogName, cause: PausedLogs.Cause, now: Instant, _ out: inout Output
    ) {
        if case .waits = cause { out.count(.logPaused) }
        let hadRoom: Bool = pausedLogs.pause(log, cause, now: now)
        if !hadRoom { out.count(.pausedLogsOverLimit) }
    }

    private mutating func returnCredit(
        for request: IngestRequest, on id: LinkID, _ out: inout Output
    ) {
        guard let credit = states[id]?.window.processed(request.byteCount) else { return }
        out.send(.credit(UInt32(clamping: credit)), to: id)
    }
}
