// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// Commits of peers: the only way a record of another node comes in.
extension RecordTransaction {
    func add(_ message: CommitsMessage, _ records: [[Record]], to needs: inout Needs) {
        let (scope, node) = (message.scope, message.author.node)
        needs.certificates.insert(node)
        needs.inventories.insert(message.log)
        needs.oldestAnswer = true
        needs.families.insert(FamilyName(scope: scope, node: context.node))
        needs.families.insert(FamilyName(scope: scope, node: node))
        if let name = BuiltIn.policyKey(of: scope.namespace) { needs.keys.insert(name) }
        addLists(for: message, to: &needs)
        var ranges: [ClosedRange<UInt64>] = []
        for (commit, list) in zip(message.commits, records) {
            ranges.append(commit.header.range)
            if !message.isRun || node == context.node { needs.losers.formUnion(losers(commit)) }
            for record in list {
                needs.keys.insert(KeyName(scope: scope, key: record.key))
                if let name = RequestName(record.extensions) {
                    needs.idempotency.insert(
                        RequestNaming.neighbours(name.name, in: scope))
                    needs.idempotency.insert(RequestNaming.own(name.name, in: scope))
                }
                for dot in record.context.dots {
                    needs.families.insert(FamilyName(scope: scope, node: dot.author.node))
                }
            }
        }
        // What is filled is compared with its neighbours.
        needs.commits[message.log, default: []] +=
            message.isRun
            ? ranges : ranges.map { max($0.lowerBound, 2) - 1...$0.upperBound + 1 }
        needs.lastCommits.insert(message.log)
        // Commits that lose their place go to their author with their records. A place that is
        // filled may still have its row, whose commit has rotted.
        needs.records[message.log, default: []] += ranges
    }

    /// Judges and applies a peer's message. What is refused as a forgery leaves no trace; where a
    /// later commit must wait, those before it are taken.
    mutating func ingest(_ received: ReceivedCommits, _ records: [[Record]]) -> IngestOutcome {
        let message: CommitsMessage = received.message
        var outcome = IngestOutcome()
        outcome.before = work.head(message.log).frontier
        do throws(Refusal) { try take(received, records, outcome: &outcome) } catch {
            outcome.refusal = error
        }
        let head = work.head(message.log)
        outcome.frontier = head.frontier
        outcome.commit = head.isWhole ? head.id : nil
        if outcome.waits != nil { conclusion.counts.waiting += 1 }
        return outcome
    }

    private mutating func take(
        _ received: ReceivedCommits, _ records: [[Record]], outcome: inout IngestOutcome
    ) throws(Refusal) {
        let message: CommitsMessage = received.message
        guard context.certificates.contains(where: { $0.allows(.read, message.scope) }) else {
            throw .wrongAudience
        }
        let certificates = work.certificates(of: message.author.node).map(context.fleet.cumulative)
        guard let newest = certificates.first else { throw .authorUnknown }
        outcome.authorSite = newest.ticket.site
        // Of a former group, only the site's own writes still pass through, to the centre.
        if context.isWithdrawn(message.scope), !isOfOwnSite(outcome) { throw .wrongAudience }
        try refuseRevoked(message)
        let isBackfill: Bool = try examineGap(received, records, certificates: certificates)
        let head = work.head(message.log)
        if message.isRun, message.through <= head.frontier, !isOffer(message) {
            return outcome.isDuplicate = !isBackfill
        }
        // What lies past the frontier is in no digest: kept, it could supersede what peers hold
        // and be known to nobody. A comparison brings it in order.
        if message.isRun
            ? message.after > head.frontier
            : message.commits.contains(where: { $0.header.first > head.frontier })
        {
            // Headers alone say nothing that is missing here.
            outcome.hasGap = message.commits.contains { !$0.records.isEmpty } || message.isRun
            // A push from the middle of an unknown log proves nothing yet. Its first commit may
            // never come, and only that says what a context which names this life has replaced.
            if !message.isRun || head.provenTo > 0 {
                witness(message, certificates, outcome: &outcome)
            }
            return beginLifeIfLost(message, outcome)
        }
        let admitted = try judge(
            message, records, certificates: certificates, head: head, outcome: &outcome)
        if message.isRun { noteFork(admitted, after: head, of: message.log, &outcome) }
        let last = apply(message, admitted, head: head, outcome: &outcome)
        conclusion.counts.ingested += outcome.stored
        if message.isRun, let last, last.header.last > head.frontier {
            advance(message, last, outcome: &outcome)
            if isOfOwnSite(outcome) { noteGap(in: admitted, of: received, &outcome) }
        }
        beginLifeIfLost(message, outcome)
    }

    /// Whether a run brings records of a sealed log. The log may be spent here, and then no
    /// comparison opens its tree: the run is judged and answered as single places are.
    private func isOffer(_ message: CommitsMessage) -> Bool {
        work.lives(in: message.scope).isSealed(message.author, through: 1)
    }

    /// Judges the commits that are news, in order, up to the first that must wait.
    private mutating func judge(
        _ message: CommitsMessage, _ records: [[Record]], certificates: [Certificate],
        head: LogHead, outcome: inout IngestOutcome
    ) throws(Refusal) -> [Admitted] {
        let policies = work.policies(of: message.scope.namespace, root: context.root)
        var admitted: [Admitted] = []
        for (commit, list) in zip(message.commits, records) {
            if message.isRun, commit.header.last <= head.frontier, !isOffer(message) { continue }
            do throws(Obstacle) {
                let whole = try judge(commit, list, certificates: certificates, policies: policies)
                let rest = withoutPurged(whole)
                admitted.append(rest)
                if rest.records.count < whole.records.count { outcome.hasPurged = true }
                conclusion.counts.verifications += 1
            } catch {
                switch error {
                case .waits(let dependency):
                    outcome.waits = dependency
                    witness(message, certificates, outcome: &outcome)
                case .refused(let refusal):
                    // A forgery says nothing about the log that it claims to be of.
                    guard refusal.blocksLog else { throw refusal }
                    outcome.refusal = refusal
                    witness(message, certificates, outcome: &outcome)
                }
                return admitted
            }
        }
        return admitted
    }

    /// What is not taken now shows how far its author has written. That is kept and passed on, so
    /// that nobody need wait for the log to accept what names its places.
    ///
    /// Only of who may write there, whatever policy the header names: he could as well write.
    private mutating func witness(
        _ message: CommitsMessage, _ certificates: [Certificate], outcome: inout IngestOutcome
    ) {
        let policies = work.policies(of: message.scope.namespace, root: context.root)
        guard let last = message.commits.max(by: { $0.header.last < $1.header.last }),
            work.head(message.log).provenTo < last.header.last,
            policies.contains(where: {
                $0.policy.has(message.scope) && $0.policy.admits(certificates, to: message.scope)
            }),
            last.isSigned(in: context.mesh)
        else { return }
        work.witness(last.header, last.signature, in: context.mesh)
        outcome.provenTo = last.header.last
    }

    private func refuseRevoked(_ message: CommitsMessage) throws(Refusal) {
        guard !DocumentAdmission.appliesTo(message.scope),
            let end = work.revoked.end(of: message.author, in: message.scope)
        else { return }
        guard message.through <= end, message.commits.allSatisfy({ $0.header.last <= end }) else {
            throw .revoked
        }
        guard !message.commits.contains(where: { isStray($0.header) }) else { throw .revoked }
    }

    /// Whether a commit of a revoked node is none of those that stood when it was revoked.
    func isStray(_ header: CommitHeader) -> Bool {
        work.inventory(of: header.log).map { !$0.lists(header.id(in: context.mesh)) } ?? false
    }

    /// Applies commits in order; what follows one that does not stand would be past the end of the
    /// log, in no digest.
    ///
    /// - Returns: the last that stands of a run; nil if none does.
    private mutating func apply(
        _ message: CommitsMessage, _ admitted: [Admitted], head: LogHead,
        outcome: inout IngestOutcome
    ) -> Commit? {
        // A life's inheritance counts before its first record does.
        if let first = admitted.first?.commit.header, first.first == 1, head.frontier == 0 {
            work.inherit(first)
        }
        var last: Commit?
        for one in admitted {
            let isFill = !message.isRun || one.commit.header.last <= head.frontier
            let stands = store(one, isFill: isFill, &outcome)
            if message.isRun, !stands { break }
            last = one.commit
        }
        return last
    }

    private mutating func advance(
        _ message: CommitsMessage, _ last: Commit, outcome: inout IngestOutcome
    ) {
        outcome.hasAdvanced = true
        move(message.log, to: last.header, last.signature)
    }

    /// Where a log goes on otherwise than it ends here, its author wrote two histories.
    private mutating func noteFork(
        _ admitted: [Admitted], after head: LogHead, of log: LogName,
        _ outcome: inout IngestOutcome
    ) {
        let next = admitted.first { $0.commit.header.first == head.frontier + 1 }
        guard let next else { return }
        if next.commit.header.previous == head.id {
            if log.author.node == context.node, head.isWhole { continued.insert(log) }
        } else if let last = work.lastCommit(of: log), last.header.last == head.frontier {
            note([last], and: next.commit, &outcome)
        }
    }

    /// Moves the end of a log.
    mutating func move(_ log: LogName, to header: CommitHeader, _ signature: Signature) {
        work.set(
            log, work.head(log).ending(with: header, in: context.mesh), header: header,
            signature: signature)
        if log.author.life.isSeal { noteSeal(log) }
    }

    /// Begins a new life where others know more of the present one than this node does: a tail was
    /// lost here, or a copy of this node is at work.
    private mutating func beginLifeIfLost(_ message: CommitsMessage, _ outcome: IngestOutcome) {
        guard message.author == Author(node: context.node, life: input.life) else { return }
        if outcome.stored > 0 || outcome.hasGap || outcome.isFork || outcome.hasAdvanced {
            beginLife()
        }
    }

    /// - Returns: whether the commit stands; not if another of its author in its place does.
    private mutating func store(
        _ admitted: Admitted, isFill: Bool, _ outcome: inout IngestOutcome
    ) -> Bool {
        let commit = admitted.commit
        let header = commit.header
        let existing = work.commits(of: header.log, overlapping: header.range)
        let known = existing.first { $0.header == header }
        var rivals = existing.filter { $0.header != header }
        if let end = trimmedEnd(header, existing) { rivals.append(end) }
        if isFill { noteBrokenChain(commit, &outcome) }
        if !rivals.isEmpty, !settleFork(admitted, rivals, isFill: isFill, outcome: &outcome) {
            return false
        }
        detectRetries(in: admitted, isNeighbour: isOfOwnSite(outcome))
        var rows = known?.rows ?? orphans(of: header)
        if known == nil { saveOrphans(admitted) }
        for (index, sequence) in commit.sequences.enumerated() {
            let (id, record) = (admitted.ids[index], admitted.records[index])
            if let row = rows[sequence] {
                guard row.id != id || !row.isWhole else {
                    if isFill {
                        let held = HeldVersion(
                            dot: Dot(author: header.author, sequence: sequence), id: id,
                            record: record, merge: admitted.merge)
                        let isLive = reconsider(
                            held, in: header.scope, row.isLive, outcome: &outcome)
                        rows[sequence] = HeldCommit.Row(id: id, isLive: isLive)
                    }
                    continue
                }
                // The commit says what belongs here: what stood here was something else.
                work.remove(header.log, sequence)
            }
            let held = HeldVersion(
                dot: Dot(author: header.author, sequence: sequence), id: id, record: record,
                merge: admitted.merge)
            let isLive = place(
                held, bytes: commit.records[index], in: header.scope, isFill: isFill, &outcome)
            rows[sequence] = HeldCommit.Row(id: id, isLive: isLive)
        }
        // Its proof and ours are of one signed root, so together they are one too.
        let proof = known.flatMap { $0.proof.merging(commit.proof) } ?? commit.proof
        work.keep(
            header, commit.signature, proof: proof,
            parity: LeafParity(of: rows, proof, from: header.first),
            rows: rows)
        if isFill {
            for sequence in commit.sequences {
                work.change(.filled(header.log, sequence...sequence))
            }
            if header.last > work.head(header.log).frontier {
                move(header.log, to: header, commit.signature)
            }
        }
        return true
    }

    private func isOfOwnSite(_ outcome: IngestOutcome) -> Bool {
        outcome.authorSite == context.certificates.first?.ticket.site
    }

    /// The end of a log where nothing of its commit is kept, if another commit overlaps it.
    private func trimmedEnd(_ header: CommitHeader, _ existing: [HeldCommit]) -> HeldCommit? {
        guard let end = work.end(of: header.log), end.header != header,
            end.header.range.overlaps(header.range),
            !existing.contains(where: { $0.header == end.header })
        else { return nil }
        let proof = CommitProof(noneOf: end.header)
        return HeldCommit(
            header: end.header, signature: end.signature, proof: proof,
            parity: LeafParity(of: [], count: end.header.count),
            rows: orphans(of: end.header))
    }

    /// What this node acknowledged under a commit that has rotted, and that another of its life
    /// takes the place of, is written again.
    private mutating func saveOrphans(_ admitted: Admitted) {
        let header = admitted.commit.header
        guard header.author.node == context.node else { return }
        let ids = Dictionary(
            zip(admitted.commit.sequences, admitted.ids), uniquingKeysWith: { first, _ in first })
        let lost = work.records(of: header.log, in: header.range).filter { one in
            one.isLive && ids[one.held.dot.sequence].map { $0 != one.held.id } ?? false
        }
        guard let merge = lost.first?.held.merge else { return }
        save(lost.map { ($0.held.id, $0.held.dot.sequence, $0.held.record) }, of: header, merge)
    }

    /// Rows whose commit has rotted: they prove nothing until the commit is here again.
    private func orphans(of header: CommitHeader) -> [UInt64: HeldCommit.Row] {
        var rows: [UInt64: HeldCommit.Row] = [:]
        for (held, isLive) in work.records(of: header.log, in: header.range) {
            rows[held.dot.sequence] = HeldCommit.Row(id: held.id, isLive: isLive)
        }
        return rows
    }
}
