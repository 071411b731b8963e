// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
internal import MeshTrust

/// One anti-entropy round with one peer, as a state machine without I/O.
///
/// The sides exchange messages until the initiator has nothing left to ask:
/// 1. The initiator sends a *summary*: one hash over all shared scopes. A match ends the round.
/// 2. They compare each scope's root hash, and then the frontier (last known sequence number) of
///    each log in the scopes that differ. The side that is ahead sends the tail.
/// 3. If frontiers are equal but hashes differ, they descend that log's Merkle tree to the leaves.
///
/// A session only selects records to send, and never deletes any. See the article `SyncProtocol`.
package struct SyncSession: Sendable {
    package enum Role: Sendable {
        case initiator, responder
    }

    package struct Outcome: Sendable {
        /// The responder always sends `reply`. The initiator ends the round if `reply` is empty.
        package var reply = SyncMessage()
        /// The records to send to the peer.
        package var streams: [StreamRequest] = []
        /// Whether all shared scopes in this round's subset are equal.
        package var isInSync = false
        /// How many rounds it takes to cover all scopes. See `ScopeSubset`.
        package var subsetCount = 1
        /// How many user records the peer is behind, judging by frontiers.
        package var theyLack: UInt64 = 0
        /// How many records this server is behind, judging by frontiers.
        package var weLack: UInt64 = 0
        /// The number of logs that differ but are paused on the side that is behind.
        package var pausedCount = 0
        /// Which individual scopes are equal, if this message shows that.
        package var scopeAgreement: ScopeAgreement?
        /// The scopes whose roots differ. Only one message of a round shows them.
        package var differingScopes: [Scope] = []
        /// The scopes of `subset` that either end has listed; nil unless this message shows them.
        package var listedScopes: [Scope]?
        /// How many scopes the round compares, as far as this end knows yet.
        package var scopeCount: Int = 0
        /// The store adds those of the session's `awaitedScopes` that are equal.
        package var equalScopes: Set<Scope> = []
        /// Ranges to fetch again from the logs of this site's other servers, including overwritten
        /// counter records. These records reveal when two servers applied one retry.
        package var backfills: [LogName: ClosedRange<UInt64>] = [:]

        package init() {}

        /// Whether the response to `reply` may add to `theyLack`.
        package var asksForFrontiers: Bool {
            reply.parts.contains { part in
                switch part {
                case .scopes, .branches, .authors(_, _, false, _): true
                default: false
                }
            }
        }
    }

    package let role: Role
    package private(set) var messagesReceived = 0

    /// The sites whose scopes the peer may read, so that the index can skip the rest; nil for all.
    package var peerSites: Set<String>?
    /// The scopes in which this server waits to catch up with the peer.
    package var awaitedScopes: Set<Scope> = []

    let salt: Salt
    package let mayShare: @Sendable (Scope) -> Bool
    private let wasShared: @Sendable (Scope) -> Bool
    private let paused: [Scope: Set<Author>]
    private let round: Int
    package private(set) var subset: ScopeSubset = .all
    /// A cache that lasts for one message.
    private var tries: [Scope: AuthorTrie] = [:]
    package private(set) var scopesByNumber: [Scope] = []
    private var encodedRoots: [UInt8] = []
    /// The scopes under the initiator's summary.
    private var ownScopes: [Scope] = []
    var replyBytes = 0
    /// The logs that this session has mentioned.
    private var logsByTag: [UInt64: LogName] = [:]

    /// - Parameters:
    ///   - round: The number of the round on this link, which selects the `ScopeSubset`.
    ///   - paused: Logs that this server cannot ingest at present, and so does not request.
    ///   - wasShared: Whether both sides may once have held a scope, so that the peer may list it.
    ///   - mayShare: Whether both sides may read a scope. No other scope is compared.
    package init(
        role: Role, salt: Salt, round: Int = 0,
        paused: Set<LogName> = [], wasShared: @escaping @Sendable (Scope) -> Bool = { _ in false },
        mayShare: @escaping @Sendable (Scope) -> Bool
    ) {
        self.role = role
        self.round = round
        self.salt = salt
        self.paused = Dictionary(grouping: paused, by: \.scope).mapValues { Set($0.map(\.author)) }
        (self.mayShare, self.wasShared) = (mayShare, wasShared)
    }

    /// The initiator's first message.
    package mutating func begin(_ index: some RecordIndex) throws -> SyncMessage {
        subset = ScopeSubset(round: round, scopes: try scopes(index).count(where: mayShare))
        let roots = try roots(index)
        ownScopes = roots.map(\.scope)
        encodedRoots = encodeRoots(roots)
        return SyncMessage([.summary(salt.tag(encodedRoots), subset)])
    }

    /// - Throws: `SyncViolation` if the message breaks the protocol, or any error of the index.
    package mutating func receive(
        _ message: SyncMessage, _ index: some RecordIndex
    ) throws -> Outcome {
        messagesReceived += 1
        guard messagesReceived <= SyncTuning.messagesPerRoundMax else {
            throw SyncViolation.endless
        }
        var outcome = Outcome()
        replyBytes = 0
        tries = [:]
        for part in message.parts {
            // The next round finds the remaining differences.
            guard outcome.streams.count < SyncTuning.streamsMax else { break }
            try receive(part, index, outcome: &outcome)
        }
        outcome.subsetCount = subset.count
        outcome.scopeCount = max(ownScopes.count, scopesByNumber.count(where: mayShare))
        if messagesReceived == (role == .initiator ? 1 : 2) {
            // The initiator's second message mentions the scopes that differ.
            let second: SyncMessage = role == .initiator ? outcome.reply : message
            outcome.differingScopes = second.scopes(numbered: scopesByNumber).filter(mayShare)
            if !scopesByNumber.isEmpty { outcome.listedScopes = scopesByNumber }
        }
        if outcome.isInSync { outcome.listedScopes = ownScopes + scopesByNumber }
        outcome.scopeAgreement = ScopeAgreement(
            message, in: self, isInSync: outcome.isInSync, scopesByNumber: scopesByNumber,
            isCompared: { [mayShare, subset] in mayShare($0) && subset.contains($0) })
        return outcome
    }

    private func scopes(_ index: some RecordIndex) throws -> [Scope] {
        try peerSites.map(index.scopes(ofSites:)) ?? index.scopes()
    }

    private func roots(_ index: some RecordIndex) throws -> [(scope: Scope, root: Digest)] {
        var roots: [(scope: Scope, root: Digest)] = []
        for scope in try scopes(index) where mayShare(scope) && subset.contains(scope) {
            roots.append((scope, try index.trie(of: scope).root))
        }
        return Array(roots.prefix(SyncSpecification.scopesMax))
    }

    /// Returns the scopes that have only paused logs or are no longer shared. The initiator sends
    /// every unlisted scope in full, so the responder lists these scopes as empty.
    private func unwantedScopes(
        excluding roots: [(scope: Scope, root: Digest)], _ index: some RecordIndex
    ) throws -> [(scope: Scope, root: Digest)] {
        let unshared = try scopes(index).filter { wasShared($0) && !mayShare($0) }
        let others = Set(paused.keys.filter(mayShare) + unshared).subtracting(roots.map(\.scope))
            .filter(subset.contains)
        return others.sorted().prefix(SyncSpecification.scopesMax - roots.count).map {
            ($0, AuthorTrie().root)
        }
    }

    /// The scope's trie, plus an empty entry for each paused log of which nothing is stored yet.
    /// Without that entry, the peer would send the log from its start in every round.
    private mutating func trie(of scope: Scope, _ index: some RecordIndex) throws -> AuthorTrie {
        if let cached = tries[scope] { return cached }
        var trie = try index.trie(of: scope)
        for author in paused[scope] ?? [] where trie.state(of: author) == nil {
            trie.set(LogState(author: author, frontier: 0, root: .zero))
        }
        tries[scope] = trie
        return trie
    }

    /// The input of the summary hash.
    private func encodeRoots(_ roots: [(scope: Scope, root: Digest)]) -> [UInt8] {
        var writer = WireWriter()
        writer.u8(0)
        for (scope, root) in roots {
            writer.scope(scope)
            writer.append(root)
        }
        return writer.bytes
    }

    /// Proves that the responder has the same roots. The first byte of the input differs from the
    /// summary's first byte, so a responder cannot simply echo the initiator's hash.
    private func proof(_ list: [UInt8]) -> [UInt8] { salt.tag([1] + list.dropFirst()) }

    private mutating func receive(
        _ part: SyncPart, _ index: some RecordIndex, outcome: inout Outcome
    ) throws {
        // Skip an unshared scope without an error: the peer may not yet know that groups changed.
        if let number = part.scopeNumber, !mayShare(try scope(number)) { return }
        switch part {
        case .summary(let hash, let subset):
            guard role == .responder else { throw SyncViolation.unexpected }
            self.subset = subset
            let roots = try roots(index)
            let list = encodeRoots(roots)
            let isEqual = salt.tag(list) == hash
            outcome.isInSync = isEqual
            // The wire format requires scopes in ascending order.
            let all = try (roots + unwantedScopes(excluding: roots, index)).sorted { $0.0 < $1.0 }
            scopesByNumber = all.map(\.scope)
            add(isEqual ? .inSync(proof(list)) : .scopes(entries(all)), &outcome)
        case .inSync(let peerProof):
            guard role == .initiator else { throw SyncViolation.unexpected }
            guard peerProof == proof(encodedRoots) else { throw SyncViolation.unproven }
            outcome.isInSync = true
        case .scopes(let entries): try compare(scopes: entries, index, &outcome)
        case .authors(let scope, let path, let isResponse, let entries):
            try compare(
                authors: entries, path, isResponse, at: scope, index: index, outcome: &outcome)
        case .branches(let scope, let path, let hashes):
            try compare(branches: hashes, path, at: scope, index, outcome: &outcome)
        case .subtrees(let scope, let author, let level, let entries):
            try compare(subtrees: entries, level, of: author, at: scope, index, outcome: &outcome)
        case .leaves(let scope, let author, let entries):
            try compare(leaves: entries, of: author, at: scope, index, &outcome)
        case .requests(let number, let author, let entries):
            let scope = try scope(number)
            if let state = try state(of: author, in: scope, index) {
                let last = DigestTree.last(at: 0, of: state.frontier)
                let inRange = entries.filter { $0.leaf <= last }
                if !inRange.isEmpty { outcome.streams.append(.dots(scope, state.author, inRange)) }
            }
        }
    }

    private func entries(_ roots: [(scope: Scope, root: Digest)]) -> [SyncPart.ScopeEntry] {
        roots.map { SyncPart.ScopeEntry(scope: $0.scope, root: salt.shortHash($0.root)) }
    }

    func scope(_ number: Int) throws -> Scope {
        guard number < scopesByNumber.count else { throw SyncViolation.unknownScope }
        return scopesByNumber[number]
    }

    /// Returns and remembers the salted hash by which later parts refer to a log.
    mutating func tag(_ author: Author, in scope: Scope) -> UInt64 {
        var writer = WireWriter(reserving: 64 + Author.byteCount)
        writer.scope(scope)
        writer.author(author)
        let tag = salt.shortHash(Blake2b.hash(writer.bytes))
        logsByTag[tag] = LogName(scope: scope, author: author)
        return tag
    }

    /// Returns nil unless this session has mentioned the log.
    func state(of tag: UInt64, in scope: Scope, _ index: some RecordIndex) throws -> LogState? {
        guard let log = logsByTag[tag], log.scope == scope else { return nil }
        return try index.trie(of: scope).state(of: log.author)
    }

    /// Adds a part to the reply if it fits. Otherwise the next round finds the difference again.
    mutating func add(_ part: SyncPart, _ outcome: inout Outcome) {
        var writer = WireWriter()
        part.encode(to: &writer)
        let isFirst = outcome.reply.parts.isEmpty
        guard isFirst || replyBytes + writer.bytes.count <= SyncTuning.replyBytesMax else { return }
        replyBytes += writer.bytes.count
        outcome.reply.parts.append(part)
    }
}

// MARK: Scopes and authors

extension SyncSession {
    /// Handles the responder's scope list at the initiator, or the additions to it at the
    /// responder.
    private mutating func compare(
        scopes theirs: [SyncPart.ScopeEntry], _ index: some RecordIndex,
        _ outcome: inout Outcome
    ) throws {
        guard
            theirs.allSatisfy({
                $0.scope.hasGroupAudience || mayShare($0.scope) || wasShared($0.scope)
            })
        else { throw SyncViolation.unknownScope }
        if role == .responder {
            let listed = Set(scopesByNumber)
            for entry in theirs {
                guard !listed.contains(entry.scope) else { throw SyncViolation.unexpected }
                scopesByNumber.append(entry.scope)
            }
            return
        }
        let mine = try roots(index)
        let theirScopes = Set(theirs.map(\.scope))
        let onlyMine = mine.filter { !theirScopes.contains($0.scope) }
        scopesByNumber = theirs.map(\.scope) + onlyMine.map(\.scope)
        if !onlyMine.isEmpty { add(.scopes(entries(onlyMine)), &outcome) }
        let myRoots = Dictionary(uniqueKeysWithValues: mine.map { ($0.scope, $0.root) })
        for (number, entry) in theirs.enumerated() where mayShare(entry.scope) {
            if let root = myRoots[entry.scope], salt.shortHash(root) == entry.root { continue }
            add(describe(try trie(of: entry.scope, index), .root, at: number), &outcome)
        }
        for (scope, _) in onlyMine {
            for state in try index.trie(of: scope).states {
                outcome.streams.append(.tail(scope, state.author, after: 0))
                if !scope.isBuiltIn { outcome.theyLack.addSaturating(state.frontier) }
            }
        }
    }

    /// Describes a node of the trie to the peer: a bucket's logs, or else the children's hashes.
    private mutating func describe(
        _ trie: AuthorTrie, _ path: AuthorTrie.Path, at number: Int
    ) -> SyncPart {
        guard trie.isBucket(path) else {
            return .branches(scope: number, path: path, trie.children(path).map(shortHash))
        }
        let entries = trie.states(under: path).map { entry($0, in: scopesByNumber[number]) }
        return .authors(scope: number, path: path, isResponse: false, entries)
    }

    private mutating func entry(_ state: LogState, in scope: Scope) -> SyncPart.AuthorEntry {
        SyncPart.AuthorEntry(
            tag: tag(state.author, in: scope), frontier: state.frontier,
            hash: shortHash(state.hash),
            isPaused: paused[scope]?.contains(state.author) ?? false)
    }

    func shortHash(_ digest: Digest) -> UInt64 { digest == .zero ? 0 : salt.shortHash(digest) }

    private mutating func compare(
        branches theirs: [UInt64], _ path: AuthorTrie.Path, at number: Int,
        _ index: some RecordIndex, outcome: inout Outcome
    ) throws {
        let scope = try scope(number)
        guard path.depth < AuthorTrie.depthMax else { throw SyncViolation.unexpected }
        let trie = try trie(of: scope, index)
        for (nibble, hash) in theirs.enumerated() {
            let child = path.child(nibble)
            if shortHash(trie.hash(child)) == hash { continue }
            if hash == 0 {
                for state in trie.states(under: child) where state.frontier > 0 {
                    outcome.streams.append(.tail(scope, state.author, after: 0))
                    if !scope.isBuiltIn { outcome.theyLack.addSaturating(state.frontier) }
                }
            } else {
                add(describe(trie, child, at: number), &outcome)
            }
        }
    }

    /// Compares the logs' frontiers. Merkle trees are compared only once all frontiers agree,
    /// because records missing from log A may overwrite records of log B and so change B's tree.
    private mutating func compare(
        authors theirs: [SyncPart.AuthorEntry], _ path: AuthorTrie.Path, _ isResponse: Bool,
        at number: Int, index: some RecordIndex, outcome: inout Outcome
    ) throws {
        let scope = try scope(number)
        let mine = try trie(of: scope, index).states(under: path)
        var unmatched = Dictionary(
            theirs.map { ($0.tag, $0) }, uniquingKeysWith: { first, _ in first })
        var behind: [SyncPart.AuthorEntry] = []
        var diverged: [LogState] = []
        for state in mine {
            let own = entry(state, in: scope)
            let their = unmatched.removeValue(forKey: own.tag)
            // A response lists only the logs that differ.
            if isResponse, their == nil { continue }
            let frontier = their?.frontier ?? 0
            if frontier < state.frontier {
                // Bounded: `frontier` is less than `state.frontier`, and the sum saturates.
                if !scope.isBuiltIn { outcome.theyLack.addSaturating(state.frontier - frontier) }
                if their?.isPaused == true {
                    outcome.pausedCount += 1
                } else {
                    outcome.streams.append(.tail(scope, state.author, after: frontier))
                }
            } else if frontier > state.frontier {
                // Bounded: `state.frontier` is less than `frontier`, and the sum saturates.
                outcome.weLack.addSaturating(frontier - state.frontier)
                if own.isPaused { outcome.pausedCount += 1 } else { behind.append(own) }
            } else if their?.hash != own.hash, state.author.generation.isSummary {
                // This log has a single commit, which lists the node's earlier logs. While the
                // peers have different versions of the commit, the frontiers of other logs may
                // never agree. So send the commit, at sequence number 1, without waiting.
                outcome.streams.append(
                    .commits(scope, state.author, containing: [1], withRecords: false))
            } else if their?.hash != own.hash, state.frontier > 0 {
                diverged.append(state)
            }
        }
        for entry in theirs where unmatched[entry.tag] != nil && entry.frontier > 0 {
            outcome.weLack.addSaturating(entry.frontier)
            behind.append(
                SyncPart.AuthorEntry(tag: entry.tag, frontier: 0, hash: 0, isPaused: false))
        }
        if isResponse { return }
        if !behind.isEmpty {
            add(.authors(scope: number, path: path, isResponse: true, behind), &outcome)
            return
        }
        if outcome.streams.contains(where: { $0.scope == scope }) { return }
        for state in diverged {
            try beginDescent(state, in: scope, at: number, index, outcome: &outcome)
        }
    }
}

extension UInt64 {
    /// Saturates, because the peer controls the operand.
    fileprivate mutating func addSaturating(_ more: UInt64) { self = saturatingAdd(more) }
}
