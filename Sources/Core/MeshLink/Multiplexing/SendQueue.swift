// SPDX-License-Identifier: Apache-2.0

/// Orders a link's outgoing messages, with one queue for each `TrafficClass`.
///
/// Control messages go first, and then the `ordered` class (anti-entropy and some pings). Bulk
/// classes follow by rank, and round-robin within a rank:
/// - 0: the records of built-in scopes.
/// - 1: other records.
/// - 2: `content` (downloads of published releases), and any scope whose next record carries a
///   chunk of a client's file.
struct SendQueue {
    private struct Entry {
        let serial: Int
        let bytes: [UInt8]
        var rank: Int = 0
    }

    /// Rank 2 is overtaken at most this often in a row, so that a backlog cannot starve it.
    private static let overtakesMax: Int = 32

    private var queues: [TrafficClass: ArraySlice<Entry>] = [:]
    /// The bulk classes that have messages, by rank, least recently served first.
    private var roundRobin: [[TrafficClass]] = [[], [], []]
    private var serial = 0
    private var overtakes: Int = 0
    private(set) var byteCount = 0

    mutating func add(_ message: [UInt8], isChunk: Bool = false) {
        let trafficClass = TrafficClass(of: message)
        let rank: Int = isChunk ? TrafficClass.content.rank : trafficClass.rank
        if trafficClass.isBulk, queues[trafficClass] == nil {
            roundRobin[rank].append(trafficClass)
        }
        serial += 1
        byteCount += message.count
        queues[trafficClass, default: []].append(Entry(serial: serial, bytes: message, rank: rank))
    }

    /// Removes the next message that does not have to wait for the send window. A *barrier*, such
    /// as the end of an anti-entropy round, still waits for all records queued before it.
    mutating func takeControl() -> [UInt8]? {
        if let message = removeFirst(of: .control) { return message }
        guard let next = queues[.ordered]?.first else { return nil }
        let mustWait =
            TrafficClass.isBarrier(next.bytes)
            && queues.contains {
                $0.key != .content && ($0.value.first ?? next).serial < next.serial
            }
        return mustWait ? nil : removeFirst(of: .ordered)
    }

    /// Picks the first eligible class and moves it to the back. Its message stays queued.
    mutating func selectNext(where isEligible: (TrafficClass, [UInt8]) -> Bool)
        -> (kind: TrafficClass, message: [UInt8])?
    {
        let ranks: [Int] = overtakes >= Self.overtakesMax ? [0, 2, 1] : [0, 1, 2]
        for rank in ranks {
            for (index, trafficClass) in roundRobin[rank].enumerated() {
                guard let message = queues[trafficClass]?.first?.bytes,
                    isEligible(trafficClass, message)
                else {
                    continue
                }
                roundRobin[rank].remove(at: index)
                roundRobin[rank].append(trafficClass)
                overtakes = rank < 2 && !roundRobin[2].isEmpty ? overtakes + 1 : 0
                return (trafficClass, message)
            }
        }
        return nil
    }

    /// The scopes whose next message may be sent on a full link if it is small: the built-in ones
    /// while they have messages, and otherwise those with only one. At most 16 are examined.
    var quietScopes: Set<TrafficClass> {
        guard roundRobin[0].isEmpty else { return Set(roundRobin[0].suffix(16)) }
        return Set(roundRobin[1].suffix(16).filter { queues[$0]?.count == 1 })
    }

    @discardableResult
    mutating func removeFirst(of trafficClass: TrafficClass) -> [UInt8]? {
        guard var queue = queues.removeValue(forKey: trafficClass), let entry = queue.first else {
            return nil
        }
        // Free the message's bytes now, because a slice keeps removed elements alive.
        queue[queue.startIndex] = Entry(serial: 0, bytes: [])
        queue.removeFirst()
        byteCount -= entry.bytes.count
        if !queue.isEmpty { queues[trafficClass] = queue }
        if queue.first?.rank != entry.rank,
            let index = roundRobin[entry.rank].lastIndex(of: trafficClass)
        {
            roundRobin[entry.rank].remove(at: index)
            if let next = queue.first { roundRobin[next.rank].append(trafficClass) }
        }
        return entry.bytes
    }
}
