// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication

/// Room for records on one link, both ways: what was sent and not given back, what came and is not
/// judged yet.
///
/// A sender waits for room. A receiver that is sent more than twice the most that any link has
/// closes the link, so no peer can fill its memory.
struct CreditWindow {
    /// Bytes that may be on their way to the peer where neither end has many links.
    let limit: Int
    /// This end's part of its room for all links.
    var part: Int
    /// What the peer has room for, by its own word.
    private var told: Int
    /// Bytes on their way to the peer, or not judged by it yet.
    private(set) var inFlight = 0
    /// The same in records, by the messages that they went out in: a few together.
    private var onTheWay: [(bytes: Int, records: UInt64)] = []
    /// Bytes from the peer that are not judged yet.
    private(set) var unjudged = 0
    /// Messages from the peer that are not judged yet.
    private(set) var judging = 0
    /// Bytes that were judged and are not given back yet.
    private var kept = 0

    init(limit: Int) {
        self.limit = limit
        part = limit
        told = limit
    }

    /// Whether more may be sent.
    var hasRoom: Bool { inFlight < min(part, told) }

    /// Whether the window is exceeded by less than 3/8. Two more messages of the largest size then
    /// still fit within what the peer tolerates.
    var hasReserve: Bool { inFlight < min(part, told) / 8 * 11 }

    /// The peer says how much it has room for.
    mutating func told(_ byteCount: Int) { told = min(byteCount, limit) }

    /// Records that are on their way to the peer. Of so few that it need not say yet that it has
    /// them none are.
    var recordsInFlight: UInt64 {
        inFlight < SyncSpecification.creditKeptMax ? 0 : onTheWay.reduce(0) { $0 &+ $1.records }
    }

    /// A message of records goes out.
    mutating func sent(_ byteCount: Int, records: UInt64) {
        inFlight += byteCount
        if let last = onTheWay.last, last.bytes < SyncSpecification.creditKeptMax {
            onTheWay[onTheWay.count - 1] = (last.bytes + byteCount, last.records &+ records)
        } else {
            onTheWay.append((byteCount, records))
        }
    }

    /// The peer gives room back; more than was taken is none.
    mutating func returned(_ byteCount: Int) {
        var left = min(byteCount, inFlight)
        inFlight -= left
        while let first = onTheWay.first, first.bytes <= left {
            left -= first.bytes
            onTheWay.removeFirst()
        }
        if left > 0, let first = onTheWay.first { onTheWay[0].bytes = first.bytes - left }
    }

    /// A message of records came.
    ///
    /// - Returns: false where the peer sends more than it has credit for.
    mutating func received(_ byteCount: Int) -> Bool {
        guard byteCount <= 2 * limit - unjudged else { return false }
        unjudged += byteCount
        judging += 1
        return true
    }

    /// A message that came was judged.
    ///
    /// - Returns: the bytes to give back now; nil where they wait for more, since each time costs a
    ///   message.
    mutating func judged(_ byteCount: Int) -> Int? {
        precondition(judging > 0 && unjudged >= byteCount, "what is judged came before")
        judging -= 1
        unjudged -= byteCount
        kept += byteCount
        guard kept >= SyncSpecification.creditKeptMax else { return nil }
        defer { kept = 0 }
        return kept
    }
}
