// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// The commit of one scope that grows while a transaction runs.
struct Draft {
    let scope: Scope
    let author: Author
    let policy: PolicyID
    let first: UInt64
    /// In the first commit of a log: what its life has behind it.
    let inherits: [Inheritance]
    var records: [[UInt8]] = []
    var ids: [Digest] = []
    var byteCount = 0
    /// Records that a later one of the same commit superseded, by offset.
    var superseded: [Int: Digest] = [:]

    /// The place of the next record.
    var next: Dot { Dot(author: author, sequence: first + UInt64(records.count)) }

    /// Its records as a store holds them.
    var rows: [UInt64: HeldCommit.Row] {
        var rows: [UInt64: HeldCommit.Row] = [:]
        for (offset, id) in ids.enumerated() {
            rows[first + UInt64(offset)] = HeldCommit.Row(
                id: id, isLive: superseded[offset] == nil)
        }
        return rows
    }

    /// Takes one more record.
    mutating func append(_ bytes: [UInt8], _ id: Digest) {
        records.append(bytes)
        ids.append(id)
        byteCount += bytes.count + 4
    }

    /// A version was superseded; where it is of this commit, it is never sent.
    mutating func noteSuperseded(_ version: HeldVersion) {
        guard version.dot.author == author, version.dot.sequence >= first else { return }
        // Bounded: the guard leaves the places of this draft.
        superseded[Int(version.dot.sequence - first)] = version.id
    }
}

/// Writes of this node's apps.
extension RecordTransaction {
    func add(_ request: WriteRequest, to needs: inout Needs) {
        needs.keys.reserveCapacity(needs.keys.count + request.count)
        for part in request.parts {
            for (index, write) in part.writes.enumerated() {
                needs.keys.insert(KeyName(scope: part.scope, key: write.key))
                if let increment = part.increment(at: index) {
                    needs.idempotency.insert(
                        IncrementMemory.name(increment.name, of: write.key, in: part.scope))
                    needs.idempotency.insert(
                        IncrementMemory.own(increment.name, of: write.key, in: part.scope))
                }
            }
            if let name = BuiltIn.policyKey(of: part.scope.namespace) { needs.keys.insert(name) }
            needs.families.insert(FamilyName(scope: part.scope, node: context.node))
            if let naming = request.naming {
                needs.idempotency.insert(naming.key(in: part.scope))
                needs.idempotency.insert(RequestNaming.neighbours(naming.name, in: part.scope))
            }
        }
    }

    /// What a part of a request comes to.
    private enum PartPlan {
        /// It was taken before, here or by a neighbour.
        case known([Receipt])
        case planned(Workspace.NamedPolicy, Plan)
    }

    /// Applies an app's writes to the drafts of their scopes, or refuses all of them.
    mutating func write(_ request: WriteRequest) throws(WriteRefusal) -> [Receipt] {
        guard (1...RuleLimits.batchWrites).contains(request.count) else {
            throw .limit("a batch must have 1 to \(RuleLimits.batchWrites) writes")
        }
        let parts = request.parts
        // All is judged before anything is made.
        let answers = parts.map { neighboursAnswer(to: $0) }
        let taken = zip(parts, answers).flatMap { takers(of: $0, $1 ?? []) }
        var plans: [PartPlan] = []
        for (part, neighbours) in zip(parts, answers) {
            let counted = counted(part, taken: taken)
            if let receipts = try ownAnswer(to: part) ?? neighbours ?? counted {
                plans.append(.known(receipts))
                continue
            }
            if isKeyReused(part) { throw .idempotencyMismatch }
            let policy = try admit(part)
            if let objection = part.objection { throw .objection(objection) }
            if hasLostOwn(in: part.scope) { beginLife() }
            plans.append(.planned(policy, try plan(part, policy.policy.merge)))
        }
        var receipts: [Receipt] = []
        receipts.reserveCapacity(request.count)
        for (part, plan) in zip(parts, plans) {
            switch plan {
            case .known(let known): receipts += known
            case .planned(let policy, let plan):
                // Writes of one scope are never split: all are in one commit, and stand or fall
                // with it everywhere.
                makeRoom(
                    in: part.scope, policy.id, records: plan.recordCount,
                    bytes: plan.fingerprintedByteCount)
                let trace = trace(of: part, policy.policy.merge)
                var made: [Receipt] = []
                made.reserveCapacity(plan.steps.count)
                for (index, step) in plan.steps.enumerated() {
                    made.append(
                        apply(
                            step, at: index, of: part, policy, withFingerprint: plan.hasFingerprints
                        ))
                }
                remember(plan, of: part, made, trace: trace)
                conclusion.counts.written += made.count
                receipts += made
            }
        }
        return receipts
    }

    /// Who took a part of a request, and when, by the records that are here.
    private func takers(
        of part: RequestPart, _ receipts: [Receipt]
    ) -> [(author: Author, stamp: HybridTime)] {
        zip(part.writes, receipts).compactMap { write, receipt in
            let version = live(write.key, in: part.scope).first { $0.dot == receipt.dot }
            return version.map { ($0.dot.author, $0.record.stamp) }
        }
    }

    /// What this server answered to a part of a request before, unless a rebuild lost the writes.
    private func ownAnswer(to part: RequestPart) throws(WriteRefusal) -> [Receipt]? {
        guard let naming = part.naming, let stored = work.answer(naming.key(in: part.scope)) else {
            return nil
        }
        guard stored.request == naming.hash else { throw .idempotencyMismatch }
        let isLost = zip(part.writes, stored.receipts).contains { write, receipt in
            guard let dot = receipt.dot, input.missing.includes(dot, in: part.scope) else {
                return false
            }
            return !live(write.key, in: part.scope).contains { $0.dot == dot }
        }
        return isLost ? nil : stored.receipts
    }

    func live(_ key: RecordKey, in scope: Scope) -> [HeldVersion] {
        work.live(KeyName(scope: scope, key: key))
    }

    mutating func admit(
        _ request: RequestPart
    ) throws(WriteRefusal) -> Workspace.NamedPolicy {
        let scope = request.scope
        // What nobody would take is not acknowledged.
        let newest = context.certificates.first?.ticket
        let isRevoked =
            work.revoked.contains(context.node)
            || newest.map { work.revoked.contains($0) } ?? false
        guard !isRevoked || DocumentAdmission.appliesTo(scope) else { throw .revoked }
        for write in request.writes where write.body.count > Record.bodyBytesMax {
            throw .limit(
                "'\(write.key)' has \(write.body.count) bytes; the limit is \(Record.bodyBytesMax)")
        }
        for write in request.writes where scope.isOfMesh {
            do throws(Refusal) {
                try DocumentAdmission.judge(
                    write.kind, write.key, body: write.body, in: scope, root: context.root)
            } catch {
                throw .limit("'\(write.key)' is not a correctly signed document")
            }
        }
        guard let policy = work.policies(of: scope.namespace, root: context.root).first else {
            throw .unknownNamespace(scope.namespace)
        }
        guard policy.policy.has(scope), policy.policy.admits(context.certificates, to: scope),
            !context.isWithdrawn(scope)
        else { throw .notGranted(scope) }
        return policy
    }

    // MARK: Applying

    /// Does what was planned of one write: it has no record, one, or one for each field.
    private mutating func apply(
        _ step: PlannedWrite, at index: Int, of request: RequestPart,
        _ policy: Workspace.NamedPolicy, withFingerprint: Bool
    ) -> Receipt {
        let (write, scope, merge) = (request.writes[index], request.scope, policy.policy.merge)
        let before = live(write.key, in: scope)
        let extensions = request.extensions(
            of: index, isNew: before.isEmpty, withFingerprint: withFingerprint)
        var last: Dot?
        var value: Int64?
        func put(_ part: PartialWrite, _ extensions: Extensions) {
            let dot = nextPlace(in: scope, policy.id, merge)
            let record = Record(
                kind: part.kind, stamp: nextStamp(for: write.key, in: scope), key: write.key,
                part: part.part,
                context: contextOfWrite(part.part, of: write.key, at: dot, in: scope, merge),
                contentType: part.contentType, body: part.body, extensions: extensions)
            append(record, at: dot, merge, to: scope)
            last = dot
        }
        switch step {
        case .nothing: break
        case .logged(let receipt): return receipt
        case .known(let increment):
            return known(increment, of: write.key, in: scope)
                ?? Receipt(dot: nil, live: before.map(\.dot), isNew: false)
        case .record(let part): put(part, extensions)
        case .fields(let parts): for part in parts { put(part, extensions) }
        case .increment(let increment):
            let place = nextPlace(in: scope, policy.id, merge)
            let cell = grownCell(of: before, by: increment, in: place.author.life, scope: scope)
            append(cell, of: write.key, at: place, to: scope)
            last = place
            value = counterValue(of: live(write.key, in: scope))
        }
        return Receipt(
            dot: last, live: live(write.key, in: scope).map(\.dot),
            isNew: last != nil && before.isEmpty, value: value)
    }

    private mutating func contextOfWrite(
        _ part: [UInt8], of key: RecordKey, at dot: Dot, in scope: Scope, _ merge: MergeKind
    ) -> Context {
        let versions = live(key, in: scope)
        if merge == .log || versions.isEmpty { return .empty }
        let write = Version(dot: dot, part: part, context: .empty, stamp: stamp, merge: merge)
        let all = versions.map(\.version)
        let context = Merge.context(of: write, after: all, lives: livesOfWriter(in: scope))
        let count = all.reduce(all.count) { $0 + $1.context.dots.count }
        if count > Context.entriesMax, context.dots.count == Context.entriesMax {
            conclusion.counts.contextsCut += 1
        }
        return context
    }

    /// What this node's life will be known to have inherited once its first commit is signed.
    func livesOfWriter(in scope: Scope) -> ScopeLives {
        var lives = work.lives(in: scope)
        guard let draft = drafts[scope], !draft.inherits.isEmpty else { return lives }
        lives[node: context.node].add(life, inherits: draft.inherits)
        return lives
    }

    /// Closes the draft of a scope where it cannot take so many records more.
    mutating func makeRoom(in scope: Scope, _ policy: PolicyID, records: Int, bytes: Int) {
        guard let draft = drafts[scope],
            draft.policy != policy || draft.author != author
                || draft.byteCount + bytes > RuleLimits.draftBytes
                || draft.records.count + records > CommitHeader.recordsMax
        else { return }
        sign(draft)
    }

    /// The dot that the next record of a scope will have, without beginning a draft.
    func upcomingDot(in scope: Scope) -> Dot {
        drafts[scope]?.next
            ?? Dot(
                author: author,
                sequence: work.head(LogName(scope: scope, author: author)).frontier + 1)
    }

    /// The place of the next record of a scope; its draft is begun where there is none.
    mutating func nextPlace(in scope: Scope, _ policy: PolicyID, _ merge: MergeKind) -> Dot {
        // Whoever holds a copy of a draft as it grows has all of it copied, record by record.
        if let place = drafts[scope]?.next { return place }
        let first = upcomingDot(in: scope).sequence
        let draft = Draft(
            scope: scope, author: author, policy: policy, first: first,
            inherits: first == 1 ? chooseLineage(in: scope, policy: policy, merge: merge) : [])
        drafts[scope] = draft
        return draft.next
    }

    /// Adds a record to the scope's draft and puts it among the versions of its key.
    mutating func append(_ record: Record, at dot: Dot, _ merge: MergeKind, to scope: Scope) {
        let bytes = record.encoded
        let id = Record.id(of: bytes, in: context.mesh)
        drafts[scope]?.append(bytes, id)
        let held = HeldVersion(dot: dot, id: id, record: record, merge: merge)
        let versions = live(record.key, in: scope)
        if !versions.isEmpty {
            let lives = livesOfWriter(in: scope)
            for version in versions where held.version.supersedes(version.version, lives: lives) {
                work.supersede(version, in: scope, by: dot)
                if !Self.hidesRequest(version, by: record) {
                    drafts[scope]?.noteSuperseded(version)
                }
            }
        }
        work.insert(held, in: scope, bytes: bytes)
        noteDocument(record, in: scope)
    }

    /// Signs and stores every draft.
    mutating func signDrafts() {
        for draft in drafts.values.sorted(by: { $0.scope < $1.scope }) { sign(draft) }
    }

    private mutating func sign(_ draft: Draft) {
        drafts[draft.scope] = nil
        guard !draft.records.isEmpty else { return }
        let log = LogName(scope: draft.scope, author: draft.author)
        let head = work.head(log)
        let whole = Commit(
            signing: draft.records, ids: draft.ids, scope: draft.scope, author: draft.author,
            first: draft.first, previous: head.id, policy: draft.policy,
            inherits: draft.inherits,
            key: context.key, mesh: context.mesh)
        conclusion.counts.signatures += 1
        work.keep(
            whole.header, whole.signature, proof: whole.proof,
            parity: LeafParity(of: draft.ids, count: draft.ids.count), rows: draft.rows)
        work.set(
            log, head.ending(with: whole.header, in: context.mesh), header: whole.header,
            signature: whole.signature)
        let proof = whole.proof.dropping(draft.superseded)
        let commit = Commit(
            header: whole.header, signature: whole.signature, proof: proof,
            records: proof.presentOffsets.map { draft.records[$0] })
        conclusion.committed.append(
            CommitsMessage(
                scope: draft.scope, author: draft.author, after: draft.first - 1,
                through: commit.header.last, commits: [commit]))
    }

    /// What follows from a document that came to live.
    mutating func noteDocument(_ record: Record, in scope: Scope) {
        guard scope.isOfMesh else { return }
        if scope == NamespacePolicy.scope { conclusion.touchesPolicies = true }
        if scope.namespace == Inventory.namespace,
            let log = work.revoked.log(ofList: Inventory.name(of: record.body)),
            live(record.key, in: scope).count == 1
        {
            inventoried.insert(LogName(scope: log.scope, author: log.author))
        }
        guard scope == Revocation.scope,
            let revocation = try? Revocation(decoding: record.body, root: context.root)
        else { return }
        work.add(revocation)
        guard revocation.stands else { return }
        newlyRevoked.append(revocation)
    }
}
