// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshReplication
package import MeshRules
internal import MeshStore
internal import MeshTrust

/// Decides what a request has to wait for, and when it has reached its acknowledgement level.
package struct Confirmer: Sendable {
    /// It is called once, on any thread.
    package typealias Reply = @Sendable (Confirmation) -> Void

    let store: StoreReader
    let writes: WriteCoordinator
    let scheduler: any RuntimeScheduler

    /// Waits for a request that this server has just stored or replayed. This never blocks.
    package func confirm(
        _ receipts: [Receipt], of request: WriteRequest, at level: AckLevel, within wait: Duration,
        reply: @escaping Reply
    ) {
        let (pending, ownCommits) = describe(receipts, of: request, at: level)
        guard receipts.contains(where: { $0.evidence != nil }) else {
            return self.wait(
                for: pending, ownCommits: ownCommits, at: level, within: wait, reply: reply)
        }
        let deadline: Instant = scheduler.now.advanced(by: wait)
        // A revocation can remove a successor, so the request's own records are preferred.
        scheduler.runStoreWork(mayBlock: true) {
            let shown: PendingRequest =
                holds(pending)
                ? pending
                : describe(receipts.map(\.relyingOnEvidence), of: request, at: level).pending
            let rest: Duration = max(deadline.since(scheduler.now), .zero)
            self.wait(for: shown, ownCommits: ownCommits, at: level, within: rest, reply: reply)
        }
    }

    /// Returns a request's versions, and the commits whose acknowledgement is enough for a scope.
    private func describe(_ receipts: [Receipt], of request: WriteRequest, at level: AckLevel) -> (
        pending: PendingRequest, ownCommits: [Scope: Dot]
    ) {
        var parts: [PendingRequest.Part] = []
        var ownCommits: [Scope: Dot] = [:]
        var rest: ArraySlice<Receipt> = receipts[...]
        for part in [request.first] + request.others {
            let share: ArraySlice<Receipt> = rest.prefix(part.writes.count)
            rest = rest.dropFirst(part.writes.count)
            if share.allSatisfy(\.isSelfContained), let dot = share.last?.dot {
                ownCommits[part.scope] = dot
                parts.append(PendingRequest.Part(scope: part.scope, dots: [dot]))
                continue
            }
            let listed: [Receipt] = itemisedReceipts(of: share)
            let dots: [Dot] = Self.dots(of: share, and: listed)
            // Deleting an unknown key leaves nothing to store, but the addressee may have that key.
            if dots.isEmpty, level != .delivered, !share.contains(where: \.isReplayed) { continue }
            let own: [Author] = dots.map(\.author).filter {
                $0.node == store.identity.certificate.node
            }
            let reliedOn: Set<Author> = Set(own).subtracting(share.compactMap(\.dot?.author))
            // An increment, whose receipt has a value, rests only on the cell at its dot.
            let isShortened: Bool =
                share.contains { $0.dot == nil && !$0.listsAllVersions }
                || listed.contains { $0.value == nil && !$0.listsAllVersions }
            parts.append(
                PendingRequest.Part(
                    scope: part.scope, dots: dots, reliedOn: reliedOn, isShortened: isShortened))
        }
        return (PendingRequest(parts: parts, time: scheduler.now), ownCommits)
    }

    /// Returns the receipts of an earlier attempt whose records must be named one by one.
    ///
    /// A record stands for its whole commit only in this server's logs, and a key-only replay names
    /// no record for a write that is not live.
    private func itemisedReceipts(of receipts: ArraySlice<Receipt>) -> [Receipt] {
        let own: NodeID = store.identity.certificate.node
        if receipts.allSatisfy({ $0.dot?.author.node == own }) { return [] }
        return receipts.filter { ($0.dot?.author.node ?? own) != own } + receipts.flatMap(\.applied)
    }

    /// Returns the versions that some writes made or kept, with each author's last one in front.
    private static func dots(of receipts: ArraySlice<Receipt>, and listed: [Receipt]) -> [Dot] {
        let all: Set<Dot> = Set(
            receipts.flatMap(\.versionsOfResult) + listed.flatMap(\.versionsLeft))
        let last = Dictionary(all.map { ($0.author, $0) }, uniquingKeysWith: max)
        return last.values.sorted() + all.subtracting(last.values).sorted()
    }

    /// Waits again for a request that this server still holds. This never blocks.
    package func confirm(
        _ pending: PendingRequest, at level: AckLevel, within wait: Duration, reply: @escaping Reply
    ) {
        self.wait(for: pending, ownCommits: [:], at: level, within: wait, reply: reply)
    }

    private func wait(
        for pending: PendingRequest, ownCommits: [Scope: Dot], at level: AckLevel,
        within wait: Duration, reply: @escaping Reply
    ) {
        let own: Certificate = store.identity.certificate
        let ownSites: [Audience] = [.site(own.ticket.site), .site(own.ticket.defaultSite)]
        let awaited: [PendingRequest.Part] = pending.parts.filter {
            level != .local && (level != .delivered || !ownSites.contains($0.scope.audience))
        }
        guard !awaited.isEmpty else {
            return reply(Confirmation(holders: [own.node], isMet: true, pending: nil))
        }
        let now: Instant = scheduler.now
        // A time in the future is from before a restart, and so is older than every barrier.
        let since: Instant = pending.time.map { $0 <= now ? $0 : Instant(nanoseconds: .min) } ?? now
        let parts: [AckTracker.Part] = awaited.map {
            AckTracker.Part(scope: $0.scope, ownCommit: ownCommits[$0.scope])
        }
        let isFresh: Bool = ownCommits.count == pending.parts.count
        writes.acknowledge(parts, since: since, level, within: wait) {
            conclude(pending, from: $0, isFresh: isFresh, reply: reply)
        }
    }

    private func conclude(
        _ pending: PendingRequest, from status: AckTracker.Status, isFresh: Bool,
        reply: @escaping Reply
    ) {
        let (holders, isMet) = (status.holders, status.isMet)
        let result = Confirmation(holders: holders, isMet: isMet, pending: isMet ? nil : pending)
        // A barrier covers only what this server has, and corruption may have taken the request.
        if !isMet || (isFresh && store.repairs.isIdle) { return reply(result) }
        scheduler.runStoreWork(mayBlock: true) {
            let lost = Confirmation(holders: [holders[0]], isMet: false, pending: pending)
            reply(holds(pending) ? result : lost)
        }
    }

    /// This blocks on the disk.
    private func holds(_ pending: PendingRequest) -> Bool {
        store.attempt("look up a request's records") { try store.pending.holds(pending) } == true
    }
}
