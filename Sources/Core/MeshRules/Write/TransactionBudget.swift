// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Bounds the work of all the requests in a transaction, by postponing costly ones to later ones.
///
/// Work is estimated in stored records, as in `WriteCost`. The first request always runs, so each
/// gets its turn.
struct TransactionBudget {
    /// A request up to this estimate runs even if the budget is spent.
    private static let cheapMax: Int = 256
    private static let unreadKeyEstimate: Int = 32
    private static let mergedBytesPerRecord: Int =
        WriteCost.mergedBytesMax / WriteCost.recordsReadMax
    /// An object with more fields is assumed to be as large as possible, which saves adding them.
    private static let fieldsMeasuredMax: Int = 64
    private static let objectBytesMax: Int = 64 << 10
    /// Writing a row takes about as long as reading this many records.
    private static let recordsPerRow: Int = 8

    /// Nil before the first request.
    private var spent: Int?

    /// The requests that may wait share one limit on reading, within which the smallest come first.
    static func addKeys(of requests: [[RequestPart]], to reads: inout ReadSet) {
        var shared: [[KeyName]] = []
        for (index, parts) in requests.enumerated() {
            let names: [KeyName] = keyNames(of: parts)
            if index > 0, mayWait(parts) {
                shared.append(names)
            } else {
                reads.add(keysOfRequest: names)
            }
        }
        reads.add(keysOfRequest: shared.sorted { $0.count < $1.count }.flatMap(\.self))
    }

    /// Returns nil if the request runs now, and otherwise its work as a number of written rows.
    mutating func postponement(of parts: [RequestPart], in work: Workspace) -> Int? {
        var estimate: Int = 0
        var isRead: Bool = true
        for part in parts {
            for write in part.writes {
                let live: [RecordVersion]? = work.versionsIfRead(write.key, in: part.scope)
                estimate += live.map { Self.estimate(of: write, on: $0) } ?? Self.unreadKeyEstimate
                if live == nil { isRead = false }
            }
        }
        let total: Int = (spent ?? 0) + estimate
        let fits: Bool = isRead && (estimate <= Self.cheapMax || total <= WriteCost.recordsReadMax)
        if !fits, spent != nil, Self.mayWait(parts) { return estimate / Self.recordsPerRow }
        spent = total
        return nil
    }

    /// The server's own writes keep their order.
    private static func mayWait(_ parts: [RequestPart]) -> Bool {
        parts.first?.scope.isBuiltIn == false
    }

    /// Counters and numbered entries come first, since the response to a retry needs their records.
    private static func keyNames(of parts: [RequestPart]) -> [KeyName] {
        var (early, late): ([KeyName], [KeyName]) = ([], [])
        for part in parts {
            for write in part.writes {
                let name = KeyName(scope: part.scope, key: write.key)
                let isEarly: Bool = write.isIncrement || write.series != nil
                if isEarly { early.append(name) } else { late.append(name) }
            }
        }
        return early.isEmpty ? late : early + late
    }

    private static func estimate(of write: Write, on live: [RecordVersion]) -> Int {
        if live.first?.merge == .counter { return 0 }
        guard case .patch(let patch) = write.effect else { return live.count }
        let stored: Int =
            live.count > fieldsMeasuredMax
            ? objectBytesMax : live.reduce(0) { $0 + $1.record.body.count }
        return live.count + (stored + patch.count) * objectDepth(of: patch) / mergedBytesPerRecord
    }

    /// A merge can parse the stored object and the patch once for each of these levels.
    private static func objectDepth(of json: [UInt8]) -> Int {
        var (depth, deepest): (Int, Int) = (0, 0)
        var (isInString, isEscaped): (Bool, Bool) = (false, false)
        for byte in json {
            switch byte {
            case _ where isEscaped: isEscaped = false
            case UInt8(ascii: "\\"): isEscaped = true
            case UInt8(ascii: "\""): isInString.toggle()
            case UInt8(ascii: "{") where !isInString: depth += 1
            case UInt8(ascii: "}") where !isInString: depth -= 1
            default: break
            }
            deepest = max(deepest, depth)
        }
        return deepest
    }
}
