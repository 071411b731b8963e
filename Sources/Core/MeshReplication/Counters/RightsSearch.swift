// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides whom to ask when a write needs more *rights* than this server has. A server's rights are
/// the amount that it may subtract from a bounded counter without coordination.
///
/// One holder is asked at a time: those of this site first, and larger holders before smaller ones.
/// If all were asked, all would give up rights, and their own next decrements would have to wait. A
/// holder sends no reply, but replicates its *cell* (its record of the counter) with the transfer.
package struct RightsSearch: Sendable {
    /// Rights that are missing, and the servers that have some, the largest holder first.
    package struct Need: Hashable, Sendable {
        let message: RightsMessage
        let holders: [CounterRights.Holder]

        package init(_ message: RightsMessage, holders: [CounterRights.Holder]) {
            (self.message, self.holders) = (message, holders)
        }
    }

    /// A client's write request that waits for rights.
    package struct WaitingWrite: Sendable {
        package let number: UInt64
        /// The rights that the request's first refused write lacks.
        package let message: RightsMessage
        /// The servers that have not been asked yet.
        package var holders: [CounterRights.Holder]
        /// The rights that its later writes lack. They are requested too, but not waited for.
        let laterNeeds: [Need]
        /// When its client stops waiting; nil to ask each holder once.
        package let until: Instant?

        package init(
            number: UInt64, _ message: RightsMessage, holders: [CounterRights.Holder],
            laterNeeds: [Need] = [], until: Instant? = nil
        ) {
            (self.number, self.message, self.holders) = (number, message, holders)
            (self.laterNeeds, self.until) = (laterNeeds, until)
        }

        package func isExpired(_ now: Instant) -> Bool { until.map { now >= $0 } ?? false }
    }

    /// Whether a holder is at this site or another.
    package enum Distance: Sendable { case near, far }

    package enum Effect: Hashable, Sendable {
        case request(UInt64, RightsMessage)  // The number is the holder's short ID.
        /// Ends the wait of the write with this number. Without a holder, the search has failed.
        case complete(UInt64, from: CounterRights.Holder?)
    }

    private struct Counter: Hashable {
        let scope: Scope
        let key: RecordKey

        init(_ message: RightsMessage) { (scope, key) = (message.scope, message.key) }
    }

    private struct Waiting {
        let write: WaitingWrite
        let holder: CounterRights.Holder
        let isFar: Bool
        let deadline: Instant
    }

    /// The time after which the next holder is asked.
    package static let holderTimeout: Duration = .milliseconds(200)
    /// The time for the last holder, if it is at another site.
    private static let farTimeout: Duration = .seconds(1)
    private static let competitionPeriod: Duration = .seconds(1)
    /// Writes beyond this limit are completed at once, without rights.
    package static let waitingMax: Int = 4096
    /// The limit of `WaitingWrite.laterNeeds`. It is lower than a link's limit of open requests.
    package static let laterNeedsMax: Int = 48

    private var waiting: [Waiting] = []
    private var lastSought: [Counter: Instant] = [:]

    package init() {}

    /// - Parameter distance: returns nil for a holder that no request can reach.
    package mutating func seek(
        _ write: WaitingWrite, now: Instant, distance: (UInt64) -> Distance?
    ) -> [Effect] {
        var write: WaitingWrite = write
        write.holders = candidates(Need(write.message, holders: write.holders), now: now, distance)
        guard !write.holders.isEmpty, waiting.count < Self.waitingMax, !write.isExpired(now) else {
            return [.complete(write.number, from: nil)]
        }
        // Ask for the later writes first, so that their rights tend to arrive before the retry.
        var effects: [Effect] = []
        for need in write.laterNeeds {
            guard let holder = candidates(need, now: now, distance).first else { continue }
            effects.append(.request(holder.shortID, need.message))
        }
        return effects + askNext(for: write, now: now, distance: distance)
    }

    /// The holders to ask, near ones first; none if their rights together would not suffice, so
    /// that they keep those rights for their own writes.
    private mutating func candidates(
        _ need: Need, now: Instant, _ distance: (UInt64) -> Distance?
    ) -> [CounterRights.Holder] {
        let near: [CounterRights.Holder] = need.holders.filter { distance($0.shortID) == .near }
        let all: [CounterRights.Holder] =
            near + need.holders.filter { distance($0.shortID) == .far }
        // Bounded: the difference of two amounts in 0..<2^53 cannot overflow.
        let shortfall = all.reduce(need.message.amount) { max(0, $0 - $1.amount) }
        guard shortfall == 0 else { return [] }
        if lastSought.count < Self.waitingMax { lastSought[Counter(need.message)] = now }
        return all
    }

    private mutating func askNext(
        for write: WaitingWrite, now: Instant, distance: (UInt64) -> Distance?
    ) -> [Effect] {
        var write: WaitingWrite = write
        let holder: CounterRights.Holder = write.holders.removeFirst()
        // If another write has already asked this holder, wait for the response to that request.
        let earlier: Waiting? = waiting.first {
            $0.holder.shortID == holder.shortID
                && Counter($0.write.message) == Counter(write.message)
        }
        let isFar: Bool = distance(holder.shortID) == .far
        let timeout: Duration =
            isFar && write.holders.isEmpty ? Self.farTimeout : Self.holderTimeout
        // Share the deadline too. Otherwise new writes could keep a lost request pending forever.
        let deadline: Instant = earlier?.deadline ?? now.advanced(by: timeout)
        waiting.append(Waiting(write: write, holder: holder, isFar: isFar, deadline: deadline))
        return earlier == nil ? [.request(holder.shortID, write.message)] : []
    }

    /// Whether a write here has lately needed rights to the requested counter. If so, the server
    /// with the lower ID delays its transfer, so that the two do not just swap their rights.
    package func competes(with request: RightsMessage) -> Bool {
        lastSought[Counter(request)] != nil
    }

    package func isWaiting(in scope: Scope) -> Bool {
        waiting.contains { $0.write.message.scope == scope }
    }

    /// Ends the waits that new cells may satisfy. A holder at another site may have been replaced
    /// by a server that responds in its place, so a cell from any node ends a wait for it.
    package mutating func cellsArrived(
        _ keys: Set<RecordKey>, from node: NodeID, in scope: Scope
    ) -> [Effect] {
        let author: UInt64 = CounterCell.Transfer.shortID(of: node)
        func isAnswered(_ wait: Waiting) -> Bool {
            (wait.isFar || wait.holder.shortID == author) && wait.write.message.scope == scope
                && keys.contains(wait.write.message.key)
        }
        let answered: [Waiting] = waiting.filter(isAnswered)
        waiting.removeAll(where: isAnswered)
        return answered.map { .complete($0.write.number, from: $0.holder) }
    }

    /// Goes on to the next holder after a timeout. After the last, the write is tried again,
    /// because the rights may have moved.
    package mutating func tick(now: Instant, distance: (UInt64) -> Distance?) -> [Effect] {
        if !lastSought.isEmpty {
            lastSought = lastSought.filter { now.since($0.value) < Self.competitionPeriod }
        }
        func isLate(_ wait: Waiting) -> Bool { now >= wait.deadline || wait.write.isExpired(now) }
        let late: [Waiting] = waiting.filter(isLate)
        waiting.removeAll(where: isLate)
        return late.flatMap { wait -> [Effect] in
            let write: WaitingWrite = wait.write
            if write.isExpired(now) { return [.complete(write.number, from: nil)] }
            if !write.holders.isEmpty { return askNext(for: write, now: now, distance: distance) }
            let asksOnlyOnce: Bool = write.until == nil
            return [.complete(write.number, from: asksOnlyOnce ? nil : wait.holder)]
        }
    }
}
