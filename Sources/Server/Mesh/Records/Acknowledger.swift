// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Waits until enough servers have stored a write.
package struct Acknowledger: Sendable {
    struct Requirement: Sendable {
        let level: AckLevel
        let wait: Duration
    }

    private typealias AckStatus = AckTracker.Status

    private static let defaultWait = Duration.milliseconds(500)
    private static let waitMax = Duration.seconds(30)

    let store: StoreReader
    let writes: WriteCoordinator
    private let names: ServerNames
    private let sites: KnownSites

    init(store: StoreReader, writes: WriteCoordinator, sites: KnownSites) {
        (self.store, self.writes, names) = (store, writes, ServerNames(store: store))
        self.sites = sites
    }

    func requirement(_ options: MeshWriteOptions, for scopes: [Scope]) throws -> Requirement {
        if case .site(let count) = options.acknowledgement,
            !(1...AckLevel.serversMax).contains(count)
        {
            throw MeshError(
                .badAck, "the level site:K needs K from 1 to \(AckLevel.serversMax), not \(count)")
        }
        let wait = options.wait ?? Self.defaultWait
        guard wait >= .zero, wait <= Self.waitMax else {
            throw MeshError(.badWait, "the wait must be 0 to 30 seconds, not \(wait)")
        }
        if options.awaitsDelivery {
            try requireAddressee(options, of: scopes)
            return Requirement(level: .delivered, wait: wait)
        }
        let level =
            try options.acknowledgement?.wire
            ?? scopes.map { try store.policies.defaultAckLevel(of: $0.namespace) }.max() ?? .local
        return Requirement(level: level, wait: wait)
    }

    /// Refuses to await delivery unless it is clear which site is meant.
    private func requireAddressee(_ options: MeshWriteOptions, of scopes: [Scope]) throws {
        guard options.acknowledgement == nil else {
            throw MeshError(.badAck, "set either awaitsDelivery or acknowledgement, not both")
        }
        for scope in scopes {
            if case .site = scope.audience { continue }
            throw MeshError(
                .badAck,
                "'\(scope.namespace)' is shared between sites, so ack=delivered has no site to wait for"
            )
        }
        if options.site == nil, try sites.isCentreOfOthers() {
            throw MeshError(.badAck, "at the centre, ack=delivered needs the site to deliver to")
        }
    }

    /// Waits again for earlier writes of this node. Reads the database.
    package func status(
        of positions: Set<LogPosition>, _ options: MeshWriteOptions, as access: Access
    ) async throws -> Acknowledgement {
        let positions = positions.sorted { ($0.scope, $0.dot) < ($1.scope, $1.dot) }
        for position in positions {
            let (scope, dot) = (position.scope, position.dot)
            guard access.hasAnyGrant(scope.namespace) else {
                throw MeshError.denied("reading \(scope.namespace)", needs: "\(scope.namespace):r")
            }
            guard try store.logs.holds(dot.sequence, of: LogName(scope: scope, author: dot.author))
            else {
                try store.repairs.requireComplete(scope)
                throw MeshError(
                    .notFound, "this server has no such write in \(scope); ask the one that made it"
                )
            }
        }
        var options: MeshWriteOptions = options
        if case .site(let site) = positions.first?.scope.audience { options.site = site }
        let required = try requirement(options, for: positions.map(\.scope))
        return await withCheckedContinuation { continuation in
            wait(for: positions, until: required) { continuation.resume(returning: $0) }
        }
    }

    /// Waits for a request that this node has just stored.
    ///
    /// - Parameter done: called once, on any thread.
    func wait(
        for receipts: [Receipt], of request: WriteRequest, until required: Requirement,
        done: @escaping @Sendable (Acknowledgement) -> Void
    ) {
        if required.level == .local { return wait(for: [], until: required, done: done) }
        if receipts.count == 1, request.others.isEmpty, let dot = receipts[0].dot {
            let position = LogPosition(scope: request.first.scope, dot: dot)
            return wait(for: [position], until: required, done: done)
        }
        var positions: [LogPosition] = []
        var rest = receipts[...]
        for part in [request.first] + request.others {
            // A write that changed nothing has no dot (author and sequence number) of its own, so
            // wait for the key's existing versions instead.
            let dots = rest.prefix(part.writes.count).flatMap { $0.dot.map { [$0] } ?? $0.live }
            rest = rest.dropFirst(part.writes.count)
            var last: [Author: Dot] = [:]
            for dot in dots { last[dot.author] = max(last[dot.author] ?? dot, dot) }
            positions += last.values.sorted().map { LogPosition(scope: part.scope, dot: $0) }
        }
        // The site may have a key that this server found absent, and is told nothing.
        if positions.isEmpty, required.level == .delivered,
            case .site(let site) = request.first.scope.audience, !sites.isOwn(site)
        {
            return done(
                Acknowledgement(
                    level: .delivered, isReached: false, servers: names.onlyOwn, pending: []))
        }
        guard request.skipsUnchanged, receipts.contains(where: { $0.dot == nil }) else {
            return wait(for: positions, until: required, done: done)
        }
        // Replicas acknowledge only whole commits, and a skipped put's may have been trimmed.
        // They store a log in order, so an acknowledgement of the log's end covers that put too.
        Task(executorPreference: store.readers) { [positions] in
            wait(for: positions.map(logEnd), until: required, done: done)
        }
    }

    private func logEnd(of position: LogPosition) -> LogPosition {
        let log = LogName(scope: position.scope, author: position.dot.author)
        // If the log is unreadable, the position itself can still be acknowledged or time out.
        guard let end = try? store.logs.end(of: log), end.through > position.dot.sequence else {
            return position
        }
        return LogPosition(scope: log.scope, dot: Dot(author: log.author, sequence: end.through))
    }

    private func wait(
        for positions: [LogPosition], until required: Requirement,
        done: @escaping @Sendable (Acknowledgement) -> Void
    ) {
        let own: NodeID = names.ownNode
        let level: AckLevel = required.level
        guard level != .local, let first = positions.first else {
            return done(
                Acknowledgement(level: level, isReached: true, servers: names.onlyOwn, pending: []))
        }
        if positions.count == 1 {
            return wait(for: first, until: required) { result in
                respond(
                    level, holders: result.holders, missing: result.isMet ? [] : positions,
                    done: done)
            }
        }
        let results = Results()
        for position in positions {
            wait(for: position, until: required) { result in
                guard let all = results.add(result, at: position, of: positions.count) else {
                    return
                }
                let missing = positions.filter { all[$0]?.isMet == false }
                let holders = (all[first]?.holders ?? [own]).filter { holder in
                    all.values.allSatisfy { $0.holders.contains(holder) }
                }
                respond(level, holders: holders, missing: missing, done: done)
            }
        }
    }

    private func respond(
        _ level: AckLevel, holders: [NodeID], missing: [LogPosition],
        done: @escaping @Sendable (Acknowledgement) -> Void
    ) {
        let own: [LogPosition] = missing.filter { $0.dot.author.node == names.ownNode }
        // A poll covers only this server's logs, so it must not confirm a delivery that needs more.
        let pending: [LogPosition] = level == .delivered && own.count < missing.count ? [] : own
        @Sendable func finish(_ servers: [Acknowledgement.Server]) {
            done(
                Acknowledgement(
                    level: level, isReached: missing.isEmpty, servers: servers, pending: pending))
        }
        if let servers = names.cached(holders) { return finish(servers) }
        // This may be the engine's thread, which must not read the database.
        Task(executorPreference: store.readers) { finish(holders.map(names.load)) }
    }

    private func wait(
        for position: LogPosition, until required: Requirement,
        done: @escaping @Sendable (AckStatus) -> Void
    ) {
        let author: NodeID = position.dot.author.node
        var collectsAcks: Bool = author == names.ownNode
        if required.level == .delivered, case .site(let site) = position.scope.audience {
            if sites.isOwn(site) { return done(AckStatus(holders: [names.ownNode], isMet: true)) }
            // A site also confirms the write of another central server, as a retry here needs.
            collectsAcks = collectsAcks || names.ticket(of: author)?.site != site
        }
        if collectsAcks {
            return writes.acknowledge(
                position.dot, in: position.scope, required.level, within: required.wait, reply: done
            )
        }
        // The write is another server's, and only its author can collect acknowledgements. So just
        // two copies are known: the author's and this one.
        let (ticket, own) = (names.ticket(of: author), store.fleetConfig.certificate)
        let isMet =
            switch required.level {
            case .local: true
            case .site(let count): count <= (ticket?.site == own.ticket.site ? 2 : 1)
            case .central: own.ticket.isCentral || ticket?.isCentral == true
            case .delivered: ticket.map { Audience.site($0.site) } == position.scope.audience
            }
        done(AckStatus(holders: ticket == nil ? [own.node] : [own.node, author], isMet: isMet))
    }

    private final class Results: Sendable {
        private let all = Mutex<[LogPosition: AckTracker.Status]>([:])

        /// - Returns: all results, once there are `count` of them.
        func add(
            _ result: AckTracker.Status, at position: LogPosition, of count: Int
        ) -> [LogPosition: AckTracker.Status]? {
            all.withLock { all in
                all[position] = result
                return all.count == count ? all : nil
            }
        }
    }
}
