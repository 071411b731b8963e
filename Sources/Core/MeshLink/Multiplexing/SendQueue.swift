// SPDX-License-Identifier: Apache-2.0

/// Orders outgoing messages: control first, then records round-robin by scope, then content.
struct SendQueue {
    private struct Entry {
        let serial: Int
        let bytes: [UInt8]
    }

    private var queues: [TrafficClass: ArraySlice<Entry>] = [:]
    /// The bulk classes that have messages, by rank, least recently served first.
    private var turns: [[TrafficClass]] = [[], [], []]
    private var serial = 0
    private(set) var byteCount = 0

    mutating func add(_ message: [UInt8]) {
        let kind = TrafficClass(of: message)
        if kind.isBulk, queues[kind] == nil { turns[kind.rank].append(kind) }
        serial += 1
        byteCount += message.count
        queues[kind, default: []].append(Entry(serial: serial, bytes: message))
    }

    /// Removes the next message that does not have to wait for the send window.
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
    mutating func nextTurn(
        where isEligible: (TrafficClass, [UInt8]) -> Bool
    ) -> (kind: TrafficClass, message: [UInt8])? {
        for rank in turns.indices {
            for (index, kind) in turns[rank].enumerated() {
                guard let message = queues[kind]?.first?.bytes, isEligible(kind, message) else {
                    continue
                }
                turns[rank].remove(at: index)
                turns[rank].append(kind)
                return (kind, message)
            }
        }
        return nil
    }

    /// The scopes that have exactly one message waiting, unless a system scope is waiting too.
    var sparseScopes: Set<TrafficClass> {
        turns[0].isEmpty ? Set(turns[1].suffix(16).filter { queues[$0]?.count == 1 }) : []
    }

    @discardableResult
    mutating func removeFirst(of kind: TrafficClass) -> [UInt8]? {
        guard var queue = queues.removeValue(forKey: kind), let entry = queue.first else {
            return nil
        }
        // A slice keeps removed elements alive.
        queue[queue.startIndex] = Entry(serial: 0, bytes: [])
        queue.removeFirst()
        byteCount -= entry.bytes.count
        if !queue.isEmpty {
            queues[kind] = queue
        } else if let index = turns[kind.rank].lastIndex(of: kind) {
            turns[kind.rank].remove(at: index)
        }
        return entry.bytes
    }
}
