// SPDX-License-Identifier: Apache-2.0

/// Orders a link's outgoing messages, with one queue for each `TrafficClass`.
///
/// Control messages go first, and then the `ordered` class (anti-entropy and some pings). Bulk
/// classes follow by rank, and round-robin within a rank:
/// - 0: the records of built-in scopes.
/// - 1: other records.
/// - 2: `content` (downloads of published releases), and any scope whose next record carries a
///   chunk of a client's file.
/// - 3: the links that this one carries.
struct SendQueue {
    private struct Entry {
        let serial: Int
        let bytes: [UInt8]
        var rank: Int = 0
    }

    /// Rank 2 is overtaken at most this often in a row, so that a backlog cannot starve it.
    private static let overtakesMax: Int = 32
    /// A carried link would time out if it starved, so it gets one byte for this many others.
    private static let bytesPerCarriedByte: Int = 7

    private var queues: [TrafficClass: ArraySlice<Entry>] = [:]
    /// The bulk classes that have messages, by rank, least recently served first.
    private var roundRobin: [[TrafficClass]] = [[], [], [], []]
    private var serial = 0
    private var overtakes: Int = 0
    /// By how many bytes other classes have exceeded their share while rank 3 was waiting.
    private var bytesOverShare: Int = 0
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
                $0.key != .content && $0.key != .carried
                    && ($0.value.first ?? next).serial < next.serial
            }
        return mustWait ? nil : removeFirst(of: .ordered)
    }

    /// Picks the first eligible class and moves it to the back. Its message stays queued.
    mutating func selectNext(where isEligible: (TrafficClass, [UInt8]) -> Bool)
        -> (kind: TrafficClass, message: [UInt8])?
    {
        let ranks: [Int] = overtakes >= Self.overtakesMax ? [0, 2, 1] : [0, 1, 2]
        for rank in bytesOverShare > 0 ? [3] + ranks : ranks + [3] {
            for (index, trafficClass) in roundRobin[rank].enumerated() {
                guard let message = queues[trafficClass]?.first?.bytes,
                    isEligible(trafficClass, message)
                else {
                    continue
                }
                roundRobin[rank].remove(at: index)
                roundRobin[rank].append(trafficClass)
                if rank < 3 { overtakes = rank < 2 && !roundRobin[2].isEmpty ? overtakes + 1 : 0 }
                return (trafficClass, message)
            }
        }
        return nil
    }

    /// Counts what was sent of the message that `selectNext` has picked, before it is removed.
    mutating func count(sent count: Int, of trafficClass: TrafficClass) {
        guard trafficClass == .carried else {
            bytesOverShare += count
            if roundRobin[3].isEmpty { bytesOverShare = min(bytesOverShare, 0) }
            return
        }
        // What is sent on an otherwise idle link takes nobody's share.
        if bytesOverShare > 0 { bytesOverShare -= count * Self.bytesPerCarriedByte }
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
