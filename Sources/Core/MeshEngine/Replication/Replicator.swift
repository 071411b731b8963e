// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication
internal import MeshTrust

/// Replicates commits to peers: quickly by broadcast, and reliably by anti-entropy.
///
/// A commit reaches a neighbour in four steps:
///
/// 1. `committed` hands it to `Broadcast`, which picks the links.
/// 2. `CommitSender` sends it on each of them that has flow-control credit.
/// 3. The neighbour's `CommitReceiver` passes it to the store with the effect `ingest`.
/// 4. `finishIngest` takes the store's result, returns the credit, and broadcasts what was new.
///
/// Broadcast never retransmits. A peer that has missed commits, as in a network partition, gets
/// them from a *round*, in which `AntiEntropy` compares the two stores. A round yields streams of
/// the missing commits, which `sendMore` reads from the store and sends by steps 2 to 4.
///
/// A *fork* is two commits of one author with the same sequence number. The losing commit is sent
/// back to its author, who writes the records again.
struct Replicator {
    private(set) var broadcast: Broadcast
    private(set) var antiEntropy: AntiEntropy
    private(set) var sender: CommitSender
    private(set) var receiver: CommitReceiver
    private(set) var progress: PeerProgress = PeerProgress()
    private(set) var recorder: SyncRecorder
    /// Finds out in which scopes this server has caught up with its peers.
    var inclusions: Inclusions = Inclusions()
    private var purgeBarriers: PurgeBarriers = PurgeBarriers()
    private var storeBackOff: StoreBackOff
    private var losingCommits: LosingCommitSender

    init(limits: EngineLimits, tuning: EngineTuning) {
        broadcast = Broadcast(limits: limits, tuning: tuning)
        antiEntropy = AntiEntropy(limits: limits, tuning: tuning)
        recorder = SyncRecorder(roundsMax: tuning.roundsMax)
        sender = CommitSender(limits: limits)
        receiver = CommitReceiver(limits: limits, tuning: tuning)
        storeBackOff = StoreBackOff(limit: limits.logsPaused)
        losingCommits = LosingCommitSender(limits: limits, tuning: tuning)
    }

    var brokenLimit: String? {
        if sender.isOverLimit { return "streams" }
        return receiver.isOverLimit ? "bytes" : nil
    }

    func isSyncing(_ id: LinkID) -> Bool { antiEntropy.isInRound(id) || !sender.isDrained(id) }

    func isIdleAfterRound(_ id: LinkID) -> Bool {
        antiEntropy.hasFinishedRound(id) && sender.isDrained(id)
    }

    // MARK: Links

    mutating func add(_ link: Link, links: LinkTable, now: Instant, _ out: inout Output) {
        broadcast.add(link.id)
        antiEntropy.add(link, now: now)
        sender.add(link)
        receiver.add(link.id)
        losingCommits.add(link.id)
        progress.linkUp(link.peer)
        recorder.linkChanged(link, &out)
        inclusions.add(link, now: now)
        divideWindow(among: links, newLink: link.id, &out)
    }

    mutating func linkDown(
        _ link: Link, keepAlive: KeepAlive, links: LinkTable, now: Instant, _ out: inout Output
    ) {
        losingCommits.linkDown(link)
        recorder.linkChanged(link, &out)
        let lost: UInt64 = keepAlive.recordsLost(on: link.id, now: now)
        progress.linkDown(
            link.node, unconfirmed: max(lost, sender.recordsInFlight(link.id)), now: now)
        divideWindow(among: links, newLink: nil, &out)
    }

    mutating func remove(_ id: LinkID) {
        broadcast.remove(id)
        antiEntropy.remove(id)
        sender.remove(id)
        receiver.remove(id)
        losingCommits.remove(id)
        inclusions.remove(id)
    }

    private mutating func divideWindow(
        among links: LinkTable, newLink: LinkID?, _ out: inout Output
    ) {
        let hasChanged: Bool = sender.divideBudget(among: links.count)
        let newLinks: [LinkID] = newLink.map { [$0] } ?? []
        for id in hasChanged ? links.ids : newLinks {
            let isResized: Bool = sender.updateWindow(id, &out)
            if isResized, let link = links[id] { sendMore(link, &out) }
        }
    }

    mutating func receive(
        _ message: LinkMessage, on link: Link, own: Certificate, now: Instant, _ out: inout Output
    ) throws(PeerFault) -> AntiEntropy.Action? {
        let id: LinkID = link.id
        switch message {
        case .commits(let bytes):
            try receiver.receive(commits: bytes, on: link, now: now, &out)
            antiEntropy.peerIsActive(id, now: now)
        case .credit(let byteCount):
            sender.receive(credit: Int(byteCount), on: id, now: now)
            antiEntropy.peerIsActive(id, now: now)
            sendMore(link, &out)
        case .window(let byteCount):
            sender.receive(window: Int(byteCount), on: id)
            sendMore(link, &out)
        case .backfill(let log, let range):
            if sender.receive(backfill: log, range, on: link, own: own, &out) {
                sendMore(link, &out)
            }
        case .have(let log, let through) where own.allows(.read, log.scope):
            broadcast.receive(have: log, through: through, on: id, now: now, &out)
        // This server must not request a scope that it may not read.
        case .have: break
        case .prune: broadcast.receivePrune(on: link, &out)
        case .graft: broadcast.receiveGraft(on: id)
        case .barrierPassed(let number, let scope, let isFilled, let hasHoles):
            let condition = CopyCondition(isFilled: isFilled, hasHoles: hasHoles)
            inclusions.receive(passed: number, of: scope, condition, on: link, now: now)
        case .syncPlease: antiEntropy.requestRound(id)
        case .syncTurn(let bytes):
            let action = try antiEntropy.receive(request: bytes, on: link, &out)
            // `beginRound` counts a message that opens a round.
            if action == nil { recorder.count(digestBytes: bytes.count, on: link) }
            return action
        case .syncAnswer(let bytes):
            recorder.count(digestBytes: bytes.count, on: link)
            try antiEntropy.receive(answer: bytes, on: id, now: now, &out)
        case .syncEnd:
            guard try antiEntropy.receiveEnd(on: id, &out) else { break }
            progress.endRound(with: link.node)
            if sender.hasSentQueued(id) { antiEntropy.streamsSent(on: id, &out) }
            return finishRound(id, &out)
        default: break
        }
        return nil
    }

    // MARK: Broadcast

    /// Broadcasts a commit that this server has written and made durable.
    mutating func committed(
        _ message: CommitsMessage, links: LinkTable, isLargeSite: Bool, _ out: inout Output
    ) {
        broadcast.markSeen(message, &out)
        push(message, from: nil, links: links, isLargeSite: isLargeSite, &out)
        resume(after: .log(message.log, frontier: message.through), &out)
        if message.scope == NamespacePolicy.scope { resume(after: .policy, &out) }
    }

    private mutating func push(
        _ message: CommitsMessage, from source: Broadcast.Source?, links: LinkTable,
        isLargeSite: Bool, _ out: inout Output
    ) {
        guard message.through > message.after else { return }
        progress.count(message, &out)
        guard !links.isEmpty else { return }
        var encoded: [UInt8]?
        let isFileChunk: Bool = message.hasFileChunk
        for id in Broadcast.candidates(for: message.scope, in: links) {
            guard let link = links[id] else { continue }
            switch broadcast.mode(of: message, from: source, on: link, isLargeSite: isLargeSite) {
            case nil: break
            case .lazy: out.send(.have(message.log, through: message.through), to: id)
            case .eager where sender.deferIfBlocked(message, isFileChunk: isFileChunk, on: id):
                progress.missed(message, by: link.node)
                sendMore(link, &out)
            case .eager where sender.hasCredit(id, for: message.scope):
                out.count(.commitsPushed)
                // Keep a round in progress from sending the commit again.
                if link.isMultiplexed || isFileChunk { antiEntropy.pushed(message, on: id) }
                let bytes: [UInt8] = encoded ?? message.encoded
                encoded = bytes
                sender.send(message, encoded: bytes, to: id, &out)
            case .eager:
                // Without credit, the commit waits for a round. Rounds are rare on a metered link,
                // so request one.
                out.count(.pushOverLimit)
                if link.isMetered { antiEntropy.requestRound(id) }
                progress.missed(message, by: link.node)
            }
        }
    }

    // MARK: Results of the store

    /// Retries the commits that were waiting for something that has arrived.
    mutating func resume(after arrival: CommitReceiver.Arrival, _ out: inout Output) {
        let hasUnpausedLogs: Bool = receiver.resume(after: arrival, &out)
        if hasUnpausedLogs { antiEntropy.requestRoundsEverywhere() }
    }

    mutating func certificateVerified(of node: NodeID, on id: LinkID, _ out: inout Output) {
        let hasUnpausedLogs: Bool = receiver.resume(author: node, on: id, &out)
        if hasUnpausedLogs { antiEntropy.requestRound(id) }
    }

    /// Acts on the part of a peer's message that was stored, even if the rest has to wait.
    mutating func didStore(
        _ message: CommitsMessage, outcome: IngestOutcome, from id: LinkID, links: LinkTable,
        now: Instant, _ out: inout Output
    ) {
        if outcome.madeProgress {
            antiEntropy.receivedNewRecords(on: id)
            antiEntropy.stored(in: message.scope, from: id, links: links)
        }
        if outcome.hasAdvanced {
            resume(after: .log(message.log, frontier: outcome.frontier), &out)
        }
        if outcome.madeProgress, message.scope == NamespacePolicy.scope {
            resume(after: .policy, &out)
        }
        if outcome.needsBackfill, let author = links.link(to: message.author.node) {
            antiEntropy.requestRound(author.id)
        }
    }

    /// Returns the credit for a peer's message and passes on what was new, or parks the message
    /// until its dependency arrives.
    ///
    /// - Returns: false if the message was parked.
    mutating func finishIngest(
        _ request: IngestRequest, outcome: IngestOutcome, from id: LinkID, links: LinkTable,
        isLargeSite: Bool, credentials: inout CredentialExchange, now: Instant, _ out: inout Output
    ) -> Bool {
        if outcome.madeProgress, !antiEntropy.hasFinishedRound(id), let link = links[id] {
            recorder.stored(request, records: outcome.stored, from: link)
        }
        let message: CommitsMessage = request.message
        // Other commits may wait for records of this author that will never arrive. Signed headers,
        // or a summary that replaces the author's old logs, let them proceed.
        if let end = outcome.signedThrough {
            resume(after: .headers(message.log, through: end), &out)
        }
        if message.author.generation.isSummary, outcome.madeProgress || outcome.isFork {
            resume(after: .lineageSummary(message.log), &out)
        }
        guard
            receiver.finishIngest(
                request, outcome: outcome, on: id, credentials: &credentials, now: now, &out)
        else { return false }
        let link: Link? = links[id]
        if outcome.isFork { out.emit(.log(.fork, id)) }
        if outcome.madeProgress, outcome.frontier >= message.through {
            let source = Broadcast.Source(id: id, site: link?.site, authorSite: outcome.authorSite)
            push(message, from: source, links: links, isLargeSite: isLargeSite, &out)
        }
        if outcome.madeProgress { storeBackOff.stored(message.log) }
        if outcome.isStoreFailure {
            let hadRoom: Bool = storeBackOff.add(message.log, from: id, now: now)
            if !hadRoom { out.count(.pausedLogsOverLimit) }
        }
        guard outcome.refusal == nil, outcome.waitsFor == nil else { return true }
        if outcome.hasGap {
            out.count(.commitsGap)
            // A paused log is requested when its pause ends.
            if !receiver.pausedLogs.isPaused(message.log, now: now),
                !storeBackOff.contains(message.log)
            {
                antiEntropy.requestRound(id)
            }
        } else {
            broadcast.markSeen(message, &out)
        }
        if outcome.isDuplicate {
            out.count(.commitsDuplicate)
            // A duplicate shows that the broadcast tree does not need this link, unless a round is
            // running, whose streams can also cause duplicates.
            if isLargeSite, let link, !antiEntropy.isInRound(id) { broadcast.prune(link, &out) }
        }
        for losingCommit in outcome.losingCommits {
            forward(losingCommit: losingCommit, from: id, links: links, &out)
        }
        // Send back whatever supersedes the peer's records or won a fork against them.
        if let link, !outcome.replies.isEmpty { stream(outcome.replies, to: link, &out) }
        return true
    }

    // MARK: Anti-entropy

    mutating func requestRound(_ id: LinkID) { antiEntropy.requestRound(id) }

    /// Requests a round on every link, which includes the logs that the store has failed to write.
    mutating func syncNow() {
        storeBackOff.reset()
        antiEntropy.requestRoundsEverywhere()
    }

    /// Restarts the round's timeout, because part of a message has arrived.
    mutating func receivedBytes(on id: LinkID, now: Instant) {
        antiEntropy.peerIsActive(id, now: now)
    }

    /// - Parameter opening: the initiator's first message; nil if this end initiates.
    mutating func beginRound(
        on link: Link, answering opening: SyncMessage?, links: LinkTable, now: Instant,
        _ out: inout Output
    ) {
        let skipped: Set<LogName> = receiver.pausedLogs.paused(now: now).union(storeBackOff.logs)
        progress.beginRound(with: link.node)
        recorder.beginRound(on: link, answering: opening, now: now, &out)
        antiEntropy.begin(
            on: link, answering: opening, skipping: skipped,
            awaiting: inclusions.beginRound(on: link, now: now), links: links, now: now, &out)
    }

    /// Records what the store found in one step, and returns whether both ends are proven in sync.
    mutating func evaluate(
        _ result: SyncStepResult, of session: SyncSession, on link: Link, now: Instant
    ) -> Bool {
        guard let outcome = result.findings(in: session) else { return false }
        inclusions.roundFound(equal: outcome.equalScopes, on: link)
        switch antiEntropy.evaluate(outcome, on: link.id) {
        case .inSync:
            progress.provenInSync(link.node, now: now)
            return true
        case .differs: progress.compared(link.node, outcome, as: session.role)
        case .undecided: break
        }
        return false
    }

    /// Queues the commits that the peer lacks, and takes the round one step further.
    mutating func advanceRound(
        _ result: SyncStepResult, of session: SyncSession, on link: Link, isInSync: Bool,
        _ out: inout Output
    ) -> AntiEntropy.Action? {
        recorder.compared(result, isInSync: isInSync, on: link, &out)
        if let outcome = result.findings(in: session) {
            for (log, range) in outcome.backfills.sorted(by: { $0.key < $1.key })
            where log.author.node == link.node { out.send(.backfill(log, range), to: link.id) }
            let streams: [StreamRequest] = antiEntropy.withoutPushed(outcome.streams, on: link.id)
            sender.queue(missing: streams, to: link.id, &out)
        }
        return antiEntropy.advance(
            result, of: session, on: link, isInSync: isInSync,
            isDrained: sender.hasSentQueued(link.id), &out)
    }

    /// Ends a round if the store has processed everything that the peer sent in it.
    mutating func finishRound(_ id: LinkID, _ out: inout Output) -> AntiEntropy.Action? {
        guard receiver.isIdle(id) else { return nil }
        return antiEntropy.finishRound(on: id, &out)
    }

    mutating func scheduleNextRound(on link: Link, random: inout SeededGenerator, now: Instant) {
        let isInSync: Bool = progress.lastInSync(link.node) == now
        antiEntropy.schedule(on: link, isInSync: isInSync, random: &random, now: now)
    }

    /// Applies fleet changes to the links, and requests rounds where other scopes may be shared.
    mutating func fleetChanged(since previous: FleetState, links: inout LinkTable, now: Instant) {
        progress.updateGroups(by: links.fleet)
        let isUnblocked: Bool = receiver.resumeGroupLogs()
        for id in links.updateGroups(since: previous, onAllLinks: isUnblocked) {
            if let link = links[id] { inclusions.add(link, now: now) }
            antiEntropy.requestRound(id)
        }
    }

    // MARK: Timers

    mutating func proveForPurging(_ scopes: [Scope], links: LinkTable, now: Instant) {
        purgeBarriers.request(
            scopes, links: links, progress: progress, inclusions: &inclusions, now: now)
    }

    /// Asks for awaited barriers, and for the logs that the store has failed to write once their
    /// pause is over.
    ///
    /// - Returns: whether any such logs were waiting.
    mutating func tick(isDiskFailing: Bool, now: Instant, _ out: inout Output) -> Bool {
        inclusions.tick(now: now, &out)
        guard storeBackOff.isPaused else { return false }
        for id in storeBackOff.expire(isDiskFailing: isDiskFailing, now: now) { requestRound(id) }
        return true
    }

    func isDue(_ id: LinkID, now: Instant) -> Bool {
        antiEntropy.isDue(id, now: now) || broadcast.isAwaiting(on: id) || receiver.hasParked(id)
    }

    /// Gives up on announced commits and on dependencies that have not arrived in time.
    mutating func expire(
        on id: LinkID, liveness: Liveness, credentials: inout CredentialExchange, now: Instant,
        _ out: inout Output
    ) -> AntiEntropy.Action? {
        if broadcast.graftIfOverdue(id, now: now, &out) { antiEntropy.requestRound(id) }
        let hasDropped: Bool = receiver.dropExpired(
            on: id, liveness: liveness, credentials: &credentials, now: now, &out)
        return hasDropped ? finishRound(id, &out) : nil
    }

    mutating func pollRound(
        on id: LinkID, liveness: Liveness, now: Instant, _ out: inout Output
    ) -> AntiEntropy.Action? {
        if let roundTrip = liveness.roundTrip { sender.measured(roundTrip: roundTrip, on: id) }
        let isBusy: Bool = !sender.isDrained(id) || !receiver.isIdle(id)
        return antiEntropy.tick(id, isTransferring: isBusy, liveness: liveness, now: now, &out)
    }

    // MARK: Streams

    /// Has the store read a peer's next page of commits, given credit. Losing commits go last.
    mutating func sendMore(_ link: Link, _ out: inout Output) {
        guard !losingCommits.isReading(link.id) else { return }
        sender.readNext(for: link, &out)
        if sender.hasSentQueued(link.id) { antiEntropy.streamsSent(on: link.id, &out) }
        guard sender.isDrained(link.id) else { return }
        if sender.takeRoundRequest(link.id) { antiEntropy.requestRound(link.id) }
        if sender.hasCredit(link.id) { losingCommits.readNext(for: link, &out) }
    }

    mutating func send(
        page: [CommitsMessage], rest: StreamRequest?, to link: Link, _ out: inout Output
    ) {
        var messages: [CommitsMessage] = page
        let isDeferred: Bool = page.contains { sender.isDeferring($0.log, on: link.id) }
        if losingCommits.isReading(link.id) {
            losingCommits.didRead(rest: rest, for: link.id)
        } else {
            messages = sender.didRead(page, rest: rest, seen: broadcast.seen, for: link.id)
        }
        for message in messages {
            if isDeferred, message.advancesLog { antiEntropy.pushed(message, on: link.id) }
            let encoded: [UInt8] = message.encoded
            sender.send(message, encoded: encoded, to: link.id, &out)
            recorder.sent(message, bytes: encoded.count, on: link)
            progress.sent(message, to: link.node)
        }
        sendMore(link, &out)
    }

    /// Sends what this site wrote to groups before it left them, which no round covers.
    mutating func send(ofFormerGroups tails: [LogTail], to link: Link, _ out: inout Output) {
        for tail in tails where sender.queue(ofFormerGroup: tail, to: link.id, &out) {
            sendMore(link, &out)
        }
    }

    mutating func stream(_ requests: [StreamRequest], to link: Link, _ out: inout Output) {
        sender.queue(requests, to: link.id, &out)
        sendMore(link, &out)
    }

    // MARK: Leaving the mesh

    /// Makes a round in progress count for nothing, because it may have missed the last write.
    mutating func invalidateRound(on id: LinkID) { antiEntropy.invalidateRound(on: id) }

    /// Sends a peer everything that it lacks. That includes the losing commits of forks, which are
    /// in no digest and of which this server may have the only copy.
    mutating func flush(to link: Link, _ out: inout Output) {
        antiEntropy.requestRound(link.id)
        stream(losingCommits.allStreams, to: link, &out)
    }

    // MARK: Forks

    /// Takes the host's inputs that concern only replication.
    mutating func handle(_ input: Input, links: LinkTable, now: Instant) {
        switch input {
        case .syncNow: syncNow()
        case .hasLosingCommits(let authors): losingCommits.restore(authors)
        default: inclusions.handle(input, links: links, now: now)
        }
    }

    mutating func offerLosingCommits(to link: Link, now: Instant, _ out: inout Output) {
        if losingCommits.offer(to: link, now: now) { sendMore(link, &out) }
    }

    /// Sends a keep-alive ping, whose pong also confirms the losing commits sent before it.
    mutating func ping(_ link: Link, number: UInt64, now: Instant, _ out: inout Output) {
        losingCommits.requestConfirmation(on: link, &out)
        out.send(.ping(number), to: link.id)
        offerLosingCommits(to: link, now: now, &out)
    }

    /// Takes a pong that cannot have overtaken the commits that were sent before its ping.
    mutating func receiveOrderedPong(on link: Link, now: Instant) {
        losingCommits.confirmed(on: link, now: now)
    }

    private mutating func forward(
        losingCommit: CommitsMessage, from source: LinkID, links: LinkTable, _ out: inout Output
    ) {
        let author: NodeID = losingCommit.author.node
        let isWithinLimit = losingCommits.record(of: author, link: links.link(to: author)?.id, &out)
        guard isWithinLimit else { return }
        let encoded: [UInt8] = losingCommit.encoded
        for link in links.sorted {
            // The author may have sent the winner without knowing what it displaced.
            if link.node == author {
                sendMore(link, &out)
            } else if link.id != source, link.peer.replicates(losingCommit.scope),
                sender.hasCredit(link.id)
            {
                sender.send(losingCommit, encoded: encoded, to: link.id, &out)
            }
        }
    }
}

extension IngestOutcome {
    var madeProgress: Bool { stored > 0 || hasAdvanced }
    var isStoreFailure: Bool { refusal == .unavailable }

    func forgery(in message: CommitsMessage) -> PeerFault? {
        guard refusal == .badSignature || refusal == .malformed else { return nil }
        let fault: String =
            refusal == .malformed ? "is malformed" : "has a wrong signature or Merkle proof"
        let author: Substring = message.author.node.description.prefix(8)
        return .forgery(.records, cause: "a commit of \(author) in \(message.scope) \(fault)")
    }
}

extension SyncStepResult {
    /// Returns nil if the step failed, or was the initiator's first, which compares nothing.
    fileprivate func findings(in session: SyncSession) -> SyncSession.Outcome? {
        guard case .outcome(let outcome) = self,
            session.role == .responder || session.messagesReceived > 0
        else { return nil }
        return outcome
    }
}
