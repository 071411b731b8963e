// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// The acknowledgement level that a scenario's clients ask for.
package enum AckChoice: String, Sendable {
    /// One request in four asks for more than the local disk.
    case random
    case local, central, delivered
    case twoServers = "site:2"
}

/// Adds acknowledgement levels to requests, and polls after each 202 until the level is reached.
final class AckClients {
    /// A request whose client waits for a level.
    private final class Request {
        let level: AckLevel
        var promise: ConfirmationAudit.Promise?
        /// Nil if the last response had none.
        var pending: PendingRequest?
        var isMet: Bool = false

        init(level: AckLevel) { self.level = level }
    }

    private static let waits: [Duration] = [
        .zero, .zero, .milliseconds(20), .milliseconds(500), .seconds(5), .seconds(5),
    ]
    /// How often a client with a random level polls before the mesh has healed.
    private static let randomPollsMax: Int = 4
    private static let finalPollsMax: Int = 6
    private static let finalWait: Duration = .seconds(5)
    /// A link with a long round trip times out after up to two minutes.
    private static let deadLinkTimeout: Duration = .seconds(125)

    var choice: AckChoice = .random
    /// Clients do not poll between this time and `resolveAll`, so that the mesh converges unaided.
    var deadline: Instant = Instant(nanoseconds: 0)

    private let scheduler: Scheduler
    private let log: RunLog
    private let fleet: Fleet
    private let servers: Servers
    private let history: History
    private let audit: ConfirmationAudit
    /// These choices have their own generator, so that changing them shifts no other draw.
    private var random: SeededGenerator
    /// The requests that have had a 202.
    private var accepted: [Request] = []

    init(seed: UInt64, cluster: Cluster, history: History, audit: ConfirmationAudit) {
        random = SeededGenerator(seed: ~seed)
        scheduler = cluster.scheduler
        log = cluster.log
        fleet = cluster.fleet
        servers = cluster.servers
        self.history = history
        self.audit = audit
    }

    // MARK: Requests

    /// Like `Servers.write`, but the client may wait for a level.
    func write(
        _ request: WriteRequest, at node: SimulatedNode,
        then responded: @escaping (Servers.Response) -> Void, died: @escaping () -> Void = {}
    ) {
        let call = Servers.Call(request: request, responded: responded, died: died)
        servers.submit([audited(call, writing: [], at: node)], to: node)
    }

    /// Lets the audit follow a call, and may give it a level. Submit the result at once.
    ///
    /// - Parameter ids: The oracle's writes, if the call is their first attempt.
    func audited(_ call: Servers.Call, writing ids: [Oracle.WriteID], at node: SimulatedNode)
        -> Servers.Call
    {
        let write: WriteRequest = call.request
        let before: ConfirmationAudit.LiveVersions? = audit.liveVersions(of: write, at: node)
        let request = Request(level: drawLevel(for: write.scope, at: node))
        var audited: Servers.Call = call
        audited.stored = { [audit] receipts in
            request.promise = audit.promise(
                for: write, receipts, ids: ids, before: before, at: node)
        }
        guard request.level != .local else { return audited }
        let polls: Int = choice == .random ? Self.randomPollsMax : .max
        audited.wait = Servers.Wait(level: request.level, duration: pick(Self.waits)) {
            [self] confirmation in
            receive(confirmation, for: request)
            guard !confirmation.isMet else { return }
            accepted.append(request)
            pollLater(request, at: node, after: .zero, times: polls)
        }
        return audited
    }

    private func drawLevel(for scope: Scope, at node: SimulatedNode) -> AckLevel {
        switch choice {
        case .local: return .local
        case .central: return .central
        case .delivered: return .delivered
        case .twoServers: return .site(2)
        case .random:
            guard random.next() % 4 == 0 else { return .local }
            if case .site(let site) = scope.audience, site != node.site { return .delivered }
            return pick([AckLevel.site(2), AckLevel.central])
        }
    }

    private func pick<Element>(_ choices: [Element]) -> Element {
        choices[Int(random.next() % UInt64(choices.count))]
    }

    private func receive(_ confirmation: Confirmation, for request: Request) {
        guard let promise = request.promise else { return audit.recordUnchecked() }
        log.debug(
            "\(promise.server.name) responds \(confirmation.isMet ? 200 : 202) to "
                + "\(describe(request)), naming \(confirmation.holders)")
        audit.check(confirmation, of: promise, at: request.level)
        guard !request.isMet else { return }
        request.isMet = confirmation.isMet
        request.pending = confirmation.pending
    }

    private func describe(_ request: Request) -> String {
        let versions: [String] = (request.promise?.versions ?? []).map {
            "\($0.version.dot) of '\($0.name.key)' in \($0.name.scope)"
        }
        return "ack=\(request.level.name) for \(versions.joined(separator: ", "))"
    }

    // MARK: Polls

    private func pollLater(
        _ request: Request, at node: SimulatedNode, after delay: Duration, times: Int
    ) {
        guard times > 0 else { return }
        let pause: Duration = random.jittered(.seconds(1), by: 0.99)
        scheduler.schedule(after: delay + pause) { [self] in
            guard !request.isMet, scheduler.now < deadline else { return }
            let wait: Duration = pick(Self.waits)
            poll(request, at: node, within: wait)
            pollLater(request, at: node, after: wait, times: times - 1)
        }
    }

    private func poll(_ request: Request, at node: SimulatedNode, within duration: Duration) {
        guard let pending = request.pending, !node.isPaused, node.disk.fault != .hung,
            knows(pending, at: node) == true
        else { return }
        let wait = Servers.Wait(level: request.level, duration: duration) { [self] confirmation in
            if confirmation.isMet { log.mark(.pollResolved) }
            receive(confirmation, for: request)
        }
        servers.poll(pending, wait, at: node)
    }

    /// Returns nil if a fault keeps the server from responding.
    private func knows(_ pending: PendingRequest, at node: SimulatedNode) -> Bool? {
        // A read that finds corruption starts a transaction.
        defer { node.store?.writer.waitUntilIdle() }
        return node.readStore(reportingTo: log) { store -> Bool? in
            try store.reader.pending.holds(pending)
        }
    }

    /// Polls a healed mesh for every request that is still open.
    ///
    /// - Throws: `RunFailure` if a 202 has nothing to poll, or does not resolve although it could.
    func resolveAll() throws {
        scheduler.run(until: scheduler.now.advanced(by: Self.deadLinkTimeout)) {
            log.mayContinue() && hasDeadLink
        }
        var pollsLeft: Int = Self.finalPollsMax
        while log.failure == nil {
            accepted = try accepted.filter(mustResolve)
            guard let first = accepted.first, let server = first.promise?.server else { return }
            guard pollsLeft > 0 else {
                throw RunFailure(
                    reason: "\(server.name) does not confirm \(describe(first)) after the heal")
            }
            pollsLeft -= 1
            for request in accepted {
                guard let node = request.promise?.server else { continue }
                poll(request, at: node, within: Self.finalWait)
            }
            scheduler.run(until: scheduler.now.advanced(by: Self.finalWait)) {
                log.mayContinue() && accepted.contains { !$0.isMet }
            }
        }
    }

    /// Whether a member still holds a link that its peer has lost, if only by being down.
    private var hasDeadLink: Bool {
        var peers: [NodeID: [NodeID]] = [:]
        for node in fleet.members {
            peers[node.id] = node.engine?.peers.map(\.certificate.node) ?? []
        }
        return peers.contains { node, others in
            others.contains { peers[$0]?.contains(node) == false }
        }
    }

    private func mustResolve(_ request: Request) throws -> Bool {
        // The 202 of a request without a promise has been counted as exempt.
        guard !request.isMet, let promise = request.promise else { return false }
        let node: SimulatedNode = promise.server
        guard let pending = request.pending else {
            throw RunFailure(
                reason: "\(node.name) has sent a 202 with nothing to poll: \(describe(request))")
        }
        let members: [SimulatedNode] = fleet.members
        guard members.contains(where: { $0 === node }),
            ConfirmationAudit.reaches(
                request.level, of: promise, withServersAt: members.map(\.site))
        else { return false }
        let isRevoked: Bool = promise.versions.contains { name, version in
            let log = LogName(scope: name.scope, author: version.dot.author)
            return fleet.isCutOff(version.dot.sequence, of: log)
        }
        guard history.hasLostData(node) || isRevoked, knows(pending, at: node) == false else {
            return true
        }
        // The server's own claim to have lost the request is no excuse.
        if history.wasRolledBack(node) || audit.isLost(promise) { return false }
        let holes = HoleAudit(scheduler: scheduler, log: log, fleet: fleet)
        return !holes.hasPermanentHole(in: promise.scopes, at: node)
    }
}
