// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

extension Family {
    /// Whether contexts of others may need what the first commit of a life says, so that a
    /// revocation lets its log stand without any record.
    ///
    /// - Parameter isByTime: whether the revocation cuts off what was written after some time. A
    ///   log without records shows no time, and other servers may keep a thief's records of it.
    /// - Returns: false for a seal that a first commit shows to be a lie.
    func isReliedOn(_ life: Life, isByTime: Bool) -> Bool {
        let lineage = heads[life]?.inherits ?? []
        guard life.isSeal else { return !isByTime && !lineage.isEmpty }
        return lineage.enumerated().allSatisfy { index, entry in
            guard let head = heads[entry.life], head.frontier > 0, head.hasBeginning else {
                return true
            }
            return head.inherits[...] == lineage[..<index]
        }
    }

    /// The lineages that no life goes on with and no seal lists, the longest first.
    ///
    /// Each ends with the life whose first commit names the rest.
    func openLineages(except present: Life) -> [[Inheritance]] {
        var open = heads.filter { life, head in
            life != present && !life.isSeal && head.frontier > lives.sealedEnd(of: life)
        }
        for entry in open.values.flatMap(\.inherits)
        where entry.through >= open[entry.life]?.frontier ?? .max {
            open[entry.life] = nil
        }
        return open.filter(\.value.hasBeginning)
            .sorted { ($0.value.inherits.count, $0.key) > ($1.value.inherits.count, $1.key) }
            .map { life, head in head.inherits + [Inheritance(life: life, through: head.frontier)] }
    }
}

/// What a life inherits, and how the logs of earlier lives come to an end: the article `Lineages`.
extension RecordTransaction {
    /// What the first commit of this life in a scope inherits: the longest open lineage that has
    /// room, and of which this node has seen everything.
    ///
    /// To inherit nothing is always right, since contexts then name what they replace. The life
    /// that fills its lineage seals the others, so the latest lives are never sealed.
    mutating func chooseLineage(in scope: Scope, policy: PolicyID, merge: MergeKind)
        -> [Inheritance]
    {
        if rescueLives.contains(life) { return [] }
        // Log entries replace nothing. They need lineages only so that expired logs get sealed.
        if merge == .log, !purgeRule(of: scope).isEnabled { return [] }
        let open = work.family(FamilyName(scope: scope, node: context.node))
            .openLineages(except: life)
        let chosen = open.first { $0.count < context.lineageLives && hasSeen($0, in: scope) } ?? []
        if chosen.count + 1 == context.lineageLives {
            let others = open.filter { $0 != chosen && 2...CommitHeader.inheritsMax ~= $0.count }
            for lineage in others.prefix(RuleLimits.sealsAtOnce) {
                sign(
                    seal: CommitHeader(
                        sealing: lineage, of: context.node, in: scope, policy: policy))
            }
        }
        return chosen
    }

    private func hasSeen(_ lineage: [Inheritance], in scope: Scope) -> Bool {
        lineage.allSatisfy { entry in
            let log = LogName(scope: scope, author: own(entry.life))
            return entry.life != life && entry.through <= seen(of: log, work.head(log))
        }
    }

    private mutating func sign(seal header: CommitHeader) {
        let signature = context.key.sign(header.encoded, for: .commit, in: context.mesh)
        let proof = CommitProof(noneOf: header)
        work.keep(header, signature, proof: proof, parity: LeafParity(of: [], count: 1), rows: [:])
        move(header.log, to: header, signature)
        conclusion.counts.signatures += 1
        conclusion.counts.sealed += 1
        conclusion.committed.append(
            CommitsMessage(
                scope: header.scope, author: header.author, after: 0, through: 1,
                commits: [Commit(header: header, signature: signature, proof: proof, records: [])]))
    }

    private func own(_ life: Life) -> Author { Author(node: context.node, life: life) }

    /// How far this node has seen a log of its own: not what another machine wrote, nor what has
    /// rotted here.
    func seen(of log: LogName, _ head: LogHead) -> UInt64 {
        let first = min(head.forksAt ?? .max, head.firstHole ?? .max, rotten(log) ?? .max)
        return min(head.frontier, first - 1)
    }

    /// The first record of a log that was found rotten just now.
    private func rotten(_ log: LogName) -> UInt64? {
        work.damage.compactMap { one in
            switch one {
            case .record(log, let sequence): sequence
            case .commit(log, let range): range.lowerBound
            default: nil
            }
        }.min().map { max($0, 1) }
    }

    /// Whether this life is taken to have seen a record of this node that has rotted here: what it
    /// writes would replace the record elsewhere, though no app can have read it.
    func hasLostOwn(in scope: Scope) -> Bool {
        guard life == input.life else { return false }
        let family = work.family(FamilyName(scope: scope, node: context.node))
        if family.isWhole && work.damage.isEmpty { return false }
        guard let current = family.heads[life] else { return false }
        if seen(of: LogName(scope: scope, author: author), current) < current.frontier {
            return true
        }
        return current.inherits.contains { entry in
            guard let head = family.heads[entry.life] else { return false }
            let log = LogName(scope: scope, author: own(entry.life))
            return entry.through > seen(of: log, head) && entry.through <= head.frontier
        }
    }

    // MARK: Forgetting

    /// A seal has come: any log of its node may be spent now.
    mutating func noteSeal(_ seal: LogName) {
        let node = seal.author.node
        for life in work.family(FamilyName(scope: seal.scope, node: node)).heads.keys {
            maybeSpent.insert(LogName(scope: seal.scope, author: Author(node: node, life: life)))
        }
    }
}
