// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshReplication
package import MeshRules
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Decides what a request has to wait for, and when it has reached its acknowledgement level.
package struct Confirmer: Sendable {
    /// It is called once, on any thread.
    package typealias Reply = @Sendable (Confirmation) -> Void
    private typealias AckStatus = AckTracker.Status

    let store: StoreReader
    let writes: WriteCoordinator
    let scheduler: any RuntimeScheduler

    private var own: Certificate { store.identity.certificate }

    /// Waits for a request that this server has just stored or replayed. This never blocks.
    package func confirm(
        _ receipts: [Receipt], of request: WriteRequest, at level: AckLevel, within wait: Duration,
        reply: @escaping Reply
    ) {
        var positions: [LogPosition] = []
        var rest = receipts[...]
        for part in [request.first] + request.others {
            let dots = rest.prefix(part.writes.count).flatMap { $0.dot.map { [$0] } ?? $0.live }
            rest = rest.dropFirst(part.writes.count)
            var last: [Author: Dot] = [:]
            for dot in dots { last[dot.author] = max(last[dot.author] ?? dot, dot) }
            positions += last.values.sorted().map { LogPosition(scope: part.scope, dot: $0) }
        }
        // The site may have a key that this server found absent, and is told nothing.
        if positions.isEmpty, level == .delivered, !isOwn(request.first.scope) {
            return reply(Confirmation(holders: [own.node], isMet: false, pending: nil))
        }
        guard request.skipsUnchanged, receipts.contains(where: { $0.dot == nil }) else {
            return self.wait(for: positions, at: level, within: wait, reply: reply)
        }
        // Replicas acknowledge only whole commits, and a skipped put's may have been trimmed.
        scheduler.runStoreWork(mayBlock: true) { [positions] in
            self.wait(for: positions.map(logEnd), at: level, within: wait, reply: reply)
        }
    }

    /// Whether this server can still vouch for an earlier request. This reads the database.
    package func knows(_ pending: PendingRequest) throws -> Bool {
        try pending.positions.allSatisfy {
            try store.logs.holds(
                $0.dot.sequence, of: LogName(scope: $0.scope, author: $0.dot.author))
        }
    }

    /// Waits again for a request that this server `knows`. This never blocks.
    package func confirm(
        _ pending: PendingRequest, at level: AckLevel, within wait: Duration, reply: @escaping Reply
    ) {
        self.wait(for: pending.positions, at: level, within: wait, reply: reply)
    }

    private func isOwn(_ scope: Scope) -> Bool {
        [.site(own.ticket.site), .site(own.ticket.defaultSite)].contains(scope.audience)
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
        for positions: [LogPosition], at level: AckLevel, within wait: Duration,
        reply: @escaping Reply
    ) {
        let node: NodeID = own.node
        guard level != .local, let first = positions.first else {
            return reply(Confirmation(holders: [node], isMet: true, pending: nil))
        }
        let results = Results()
        for position in positions {
            self.wait(for: position, at: level, within: wait) { result in
                guard let all = results.add(result, at: position, of: positions.count) else {
                    return
                }
                let missing = positions.filter { all[$0]?.isMet == false }
                let holders = (all[first]?.holders ?? [node]).filter { holder in
                    all.values.allSatisfy { $0.holders.contains(holder) }
                }
                let mine = missing.filter { $0.dot.author.node == node }
                let canPoll = !mine.isEmpty && (level != .delivered || mine.count == missing.count)
                reply(
                    Confirmation(
                        holders: holders, isMet: missing.isEmpty,
                        pending: canPoll ? PendingRequest(positions: mine) : nil))
            }
        }
    }

    private func wait(
        for position: LogPosition, at level: AckLevel, within wait: Duration,
        done: @escaping @Sendable (AckStatus) -> Void
    ) {
        let author: NodeID = position.dot.author.node
        if level == .delivered, isOwn(position.scope) {
            return done(AckStatus(holders: [own.node], isMet: true))
        }
        let ticket: Ticket? =
            author == own.node
            ? nil
            : store.attempt("read a certificate") { try store.certificates.latest(of: author) }??
                .ticket
        let isAddressee: Bool = ticket.map { Audience.site($0.site) } == position.scope.audience
        if author == own.node || (level == .delivered && !isAddressee) {
            return writes.acknowledge(
                position.dot, in: position.scope, level, within: wait, reply: done)
        }
        // The write is another server's, and only its author can collect acknowledgements. So just
        // two copies are known: the author's and this one.
        let isMet: Bool =
            switch level {
            case .local, .delivered: true
            case .site(let count): count <= (ticket?.site == own.ticket.site ? 2 : 1)
            case .central: own.ticket.isCentral || ticket?.isCentral == true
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
