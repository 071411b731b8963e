// SPDX-License-Identifier: Apache-2.0

/// A state machine that makes each message of a source durable, as a record or as a dead letter.
///
/// A refused message becomes a dead letter before any later message for its key is written.
/// Replaying dead letters relies on that order to decide which of the two is newer.
///
/// A table's rows need neither that order nor a pause, because a batch has one message per record
/// and the table keeps them all. Refused rows are therefore only collected in `refusedRows`.
package struct IntakeQueue: Sendable {
    package typealias Refusal = (message: Message, reason: String)
    package typealias Pending = (position: Int, write: MappedWrite)

    package enum Step: Sendable {
        /// Only the writes of one group may share a request. A broker's stop at the first refusal.
        case write(groups: [[Pending]])
        case storeLetter(Message, reason: String)
        /// Without a delay, only an operator ends the pause.
        case pause(reason: String, delay: Duration?)
    }

    package enum Outcome: Equatable, Sendable {
        case written
        case refused(String)
        /// The row is left to a later snapshot.
        case omitted
    }

    package enum WakeReason: Sendable { case resumed, skipped, timedOut }

    private struct Item {
        let message: Message
        /// Nil if the mapping refuses the message.
        let write: MappedWrite?
        var outcome: Outcome?
        /// The number of the last failed request that contained the write.
        var failedRequest: Int?
    }

    private enum Group: Hashable {
        case single(position: Int)
        case retry(request: Int)
        case scope(namespace: String, site: String?)
    }

    private let holdsRows: Bool
    private var failedRequestCount: Int = 0
    private var items: ArraySlice<Item> = []
    private var streak = RefusalStreak()
    /// Nil until the blocking message has caused a pause, and that pause has ended.
    private var pauseEndedBy: WakeReason?
    package private(set) var refusedRows: [Refusal] = []

    package init(holdsRows: Bool) { self.holdsRows = holdsRows }

    /// The oldest message that is not durable.
    package var blocking: Message? { items.first?.message }

    /// Replaces the batch, ignoring messages that map to nil. A streak of refusals carries over.
    package mutating func load(
        _ messages: [Message], mapping: (Message) throws(BridgeError) -> MappedWrite?
    ) {
        (items, pauseEndedBy) = ([], nil)
        refusedRows = []
        defer { dropSettled() }
        for message in messages {
            do {
                guard let write = try mapping(message) else { continue }
                items.append(Item(message: message, write: write))
            } catch {
                items.append(
                    Item(message: message, write: nil, outcome: .refused(error.description)))
            }
        }
    }

    /// Returns the caller's next step, or nil once every message is durable.
    package mutating func next() -> Step? {
        guard let first = items.first else { return nil }
        guard case .refused(let reason) = first.outcome else { return .write(groups: groups) }
        let isTruncated = first.message.byteCount > (first.message.body?.count ?? 0)
        if isTruncated, pauseEndedBy != .skipped {
            return .pause(
                reason: "a message has \(first.message.byteCount) bytes, and a dead letter keeps "
                    + "only \(Message.bodyBytesMax); 'meshctl bridge skip' gives up the rest",
                delay: nil)
        }
        guard streak.isTooLong, pauseEndedBy == nil else {
            return .storeLetter(first.message, reason: reason)
        }
        return .pause(
            reason: "\(streak.count + 1) messages in a row were refused: \(reason)",
            delay: streak.nextProbeDelay())
    }

    package mutating func record(_ outcome: Outcome, at position: Int) {
        items[position].outcome = outcome
        dropSettled()
    }

    /// Keeps the writes of a failed request together. Their retry is then the same request, which
    /// the server applies once, even if the first attempt arrives after a later change of a key.
    package mutating func recordFailure(at positions: [Int]) {
        failedRequestCount += 1
        for position in positions { items[position].failedRequest = failedRequestCount }
    }

    /// Gives up the pending writes of rows that match, and returns whether there were any.
    @discardableResult
    package mutating func omit(where isOmitted: (MappedWrite) -> Bool) -> Bool {
        let matches: [Pending] = pending.filter { isOmitted($0.write) }
        for match in matches { record(.omitted, at: match.position) }
        return !matches.isEmpty
    }

    /// Records that the blocking message is stored as a dead letter. Only a new dead letter counts
    /// towards the streak of refusals.
    package mutating func recordLetter(isNew: Bool) {
        if isNew { streak.recordRefusal() }
        items.removeFirst()
        pauseEndedBy = nil
        dropSettled()
    }

    /// Ends a pause, and retries the blocking message unless it was skipped. If it is refused
    /// again, it becomes a dead letter, so that bad messages cannot stop a source forever.
    package mutating func proceed(after wake: WakeReason) {
        guard let first = items.first else { return }
        pauseEndedBy = wake
        if wake == .resumed { streak.reset() }
        if wake == .skipped {
            items[items.startIndex].outcome = first.outcome ?? .refused("skipped by an operator")
            dropSettled()
        } else if first.write != nil {
            items[items.startIndex].outcome = nil
        }
    }

    /// The writes that can be sent now.
    package var pending: [Pending] {
        var writes: [Pending] = []
        for (position, item) in zip(items.indices, items) where !isSettled(item) {
            guard item.outcome == nil, let write = item.write else { break }
            writes.append((position, write))
        }
        return writes
    }

    private var groups: [[Pending]] {
        Dictionary(grouping: pending) { group(of: $0) }.values
            .sorted { $0[0].position < $1[0].position }
    }

    private func group(of member: Pending) -> Group {
        // An idempotency key covers a whole request, and a broker redelivers in other groups.
        guard holdsRows else { return .single(position: member.position) }
        switch member.write.effect {
        // An increment needs its own idempotency key, and a patch uses another endpoint.
        case .increment, .patch: return .single(position: member.position)
        case .put, .delete:
            if let request = items[member.position].failedRequest {
                return .retry(request: request)
            }
            return .scope(namespace: member.write.namespace, site: member.write.site)
        }
    }

    private func isSettled(_ item: Item) -> Bool {
        holdsRows ? item.outcome != nil : item.outcome == .written
    }

    private mutating func dropSettled() {
        while let first = items.first, isSettled(first) {
            if case .refused(let reason) = first.outcome {
                refusedRows.append((first.message, reason))
            }
            items.removeFirst()
            streak.reset()
            pauseEndedBy = nil
        }
    }
}
