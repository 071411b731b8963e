// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// One of the records that make up an event.
package typealias EventPart = (author: NodeID, log: String, sequence: UInt64, writtenMs: UInt64)

/// An event, as a server reads it from its logs.
package struct SourceEvent<Payload> {
    package let place: EventPlace
    /// One record, or those that a key's state merges.
    package let records: [EventPart]
    package let payload: Payload
    /// Whether a client may have sent the same write to another server.
    package var isRetried: Bool = false
    /// Whether the records that are done show the same value.
    package var isUnchanged: Bool = false

    package init(place: EventPlace, records: [EventPart], payload: Payload) {
        self.place = place
        self.records = records
        self.payload = payload
    }
}

/// What a `ConsumerQueue` reads from its server's store.
package protocol EventSource {
    associatedtype Payload

    /// The scopes of the events and of the leases.
    var scopes: [Scope] { get }
    /// The log that this server writes now.
    var ownLog: String { get }

    /// The last sequence number of each log.
    func ends() throws -> [String: UInt64]
    /// The merged progress of all servers.
    func storedProgress() throws -> EventProgress
    /// The earliest event after `done`, which it advances over records that are no event.
    func next(after done: inout [String: UInt64]) throws -> SourceEvent<Payload>?
    /// Returns nil if the record was superseded or removed.
    func event(at place: EventPlace) throws -> SourceEvent<Payload>?
}

/// Gives one holder of a lease its events, one at a time, and says which may be repeats.
///
/// Of all handlings of an event, at most one is not flagged as a repeat. A *term* lasts while the
/// holder's side of the network stays the same. It begins once the server has all that its
/// neighbours had, and whatever is there by then is flagged. A later event is unflagged only if its
/// author is on this side, because any other holder then finds it foreign or older than its term.
package struct ConsumerQueue: Sendable {
    private struct Neighbour: Equatable {
        let nearSince: Instant
        let fence: UInt64
        let holds: Bool
    }

    private struct Term {
        let neighbours: [NodeID: Neighbour]
        let isNewest: Bool
        let since: Instant
        /// The neighbours whose records were here when the term began; nil until then.
        var included: Set<NodeID>?
        var ends: [String: UInt64] = [:]
        /// Whether no holder can have had the events up to `ends`.
        var isFirstEver: Bool = false
    }

    private struct Attempt {
        var place: EventPlace
        var failures: Int = 0
        /// When to try again; nil while the handler has the event.
        var due: Instant?
    }

    /// With this many events set aside, the service takes no new ones.
    package static let failedMax: Int = 32
    private static let backOffs: [Duration] = [.milliseconds(250), .milliseconds(500), .seconds(1)]
    private static let failedRetryInterval: Duration = .seconds(10)
    /// A term then begins without the neighbours that are late, whose events are flagged.
    private static let barrierTimeout: Duration = .seconds(3)

    package private(set) var progress: EventProgress
    /// Whether the server should ask its neighbours for barriers in the source's scopes.
    package private(set) var needsBarriers: Bool = false
    private let own: NodeID
    private let fence: UInt64
    private let startedMs: UInt64
    private var term: Term?
    /// Whether this server knows of no earlier term, of this holder or any other.
    private var mayBeFirst: Bool
    private var attempt: Attempt?
    private var nextRetry: Instant = .longAgo
    private var retries: Int = 0

    /// - Parameters:
    ///   - record: this server's record, with the holder's fence.
    ///   - wall: milliseconds since 1970.
    package init(own: NodeID, record: LeaseRecord, progress: EventProgress, wall: UInt64) {
        self.own = own
        startedMs = wall
        fence = record.fence
        mayBeFirst = record.first == record.fence
        self.progress = progress
    }

    /// Returns the event to handle now. An event without a report is returned again.
    ///
    /// - Parameter others: the other servers' records, which must be read after `reach`.
    package mutating func next<Source: EventSource>(
        from source: Source, others: [NodeID: LeaseRecord], reach: SiteReach, now: Instant
    ) throws -> (event: SourceEvent<Source.Payload>, isRepeat: Bool)? {
        guard let term = try updateTerm(from: source, others: others, reach: reach, now: now)
        else { return nil }
        if attempt == nil, now >= nextRetry { try retryFailed(from: source) }
        if let open: Attempt = attempt {
            guard now >= (open.due ?? now) else { return nil }
            if let event = try source.event(at: open.place) {
                attempt = Attempt(place: event.place, failures: open.failures)
                return (event: event, isRepeat: true)
            }
            finish(open.place)
        }
        guard progress.failed.count < Self.failedMax,
            let event = try source.next(after: &progress.done)
        else { return nil }
        attempt = Attempt(place: event.place)
        let isNew: Bool = isFirstHandling(event, from: source, in: term, members: reach.members)
        return (event: event, isRepeat: !isNew)
    }

    /// Skips what stored progress covers, which may arrive at any time after a restore or a split.
    package mutating func merge(_ stored: EventProgress) { progress.merge(stored) }

    /// Ignores a report about any event but the open one, because requests may be repeated.
    package mutating func report(_ id: String, isDone: Bool, now: Instant) {
        guard let open: Attempt = attempt, open.place.id == id, open.due == nil else { return }
        if isDone {
            if open.failures > 0 { nextRetry = now }
            finish(open.place)
        } else if open.failures < Self.backOffs.count {
            let due: Instant = now.advanced(by: Self.backOffs[open.failures])
            attempt = Attempt(place: open.place, failures: open.failures + 1, due: due)
        } else {
            let index: Int? = progress.failed.firstIndex(where: open.place.isSame)
            finish(open.place)
            progress.failed.insert(open.place, at: index ?? progress.failed.count)
            nextRetry = now.advanced(by: Self.failedRetryInterval)
        }
    }

    /// Gives up an event that is set aside.
    package mutating func drop(_ place: EventPlace) {
        if attempt?.place.isSame(as: place) == true { attempt = nil }
        progress.failed.removeAll(where: place.isSame)
    }

    private mutating func finish(_ place: EventPlace) {
        drop(place)
        let done: UInt64 = max(progress.done[place.log] ?? 0, place.sequence)
        progress.done[place.log] = done
    }

    /// Gives the events that are set aside one more attempt each, in rotation.
    private mutating func retryFailed(from source: some EventSource) throws {
        guard !progress.failed.isEmpty else { return }
        let ends: [String: UInt64] = try source.ends()
        // Another server's progress may name an event that has yet to arrive here.
        let stored: [EventPlace] = progress.failed.filter { $0.sequence <= (ends[$0.log] ?? 0) }
        guard !stored.isEmpty else { return }
        attempt = Attempt(place: stored[retries % stored.count], failures: Self.backOffs.count)
        retries += 1
    }

    /// Returns nil while the term waits for its barriers.
    private mutating func updateTerm(
        from source: some EventSource, others: [NodeID: LeaseRecord], reach: SiteReach, now: Instant
    ) throws -> Term? {
        var neighbours: [NodeID: Neighbour] = [:]
        for (node, since) in reach.near(at: now) {
            neighbours[node] = Neighbour(
                nearSince: since, fence: others[node]?.fence ?? 0,
                holds: others[node]?.holder != nil)
        }
        let isNewest: Bool = others.values.allSatisfy { $0.fence < fence }
        var current = Term(neighbours: neighbours, isNewest: isNewest, since: now)
        if let term, term.neighbours == neighbours, term.isNewest == isNewest { current = term }
        let since: Instant = current.since
        let proven: [NodeID] = neighbours.keys.filter {
            reach.includes($0, in: source.scopes, since: since)
        }
        let included: Set<NodeID> = Set(proven).union(current.included ?? [])
        needsBarriers = included.count < neighbours.count
        let isLate: Bool = now.since(since) >= Self.barrierTimeout
        if included != current.included, !needsBarriers || isLate {
            current.isFirstEver =
                mayBeFirst && included.count == reach.members.count
                && others.values.allSatisfy { ($0.first ?? fence) == fence }
            progress.merge(try source.storedProgress())
            current.ends = try source.ends()
            current.included = included
            mayBeFirst = false
        }
        term = current
        return current.included == nil ? nil : current
    }

    private func isFirstHandling<Source: EventSource>(
        _ event: SourceEvent<Source.Payload>, from source: Source, in term: Term, members: [NodeID]
    ) -> Bool {
        func isTrusted(_ node: NodeID) -> Bool {
            term.isNewest && term.included?.contains(node) == true
                && term.neighbours[node]?.holds == false
        }
        // A server outside the site can reach both sides of a split, and so can a client's retry.
        let isWhole: Bool = members.allSatisfy(isTrusted)
        if event.isUnchanged || (event.isRetried && !isWhole) { return false }
        let late: [EventPart] = event.records.filter { $0.sequence > (term.ends[$0.log] ?? 0) }
        if late.isEmpty { return term.isFirstEver && isWhole }
        let ownLog: String = source.ownLog
        return late.allSatisfy { (part: EventPart) -> Bool in
            if part.author == own { return part.log == ownLog }
            // A restored or new server receives old records late, which an earlier holder has had.
            guard part.writtenMs >= startedMs else { return false }
            return members.contains(part.author) ? isTrusted(part.author) : isWhole
        }
    }
}
