// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication

/// The sender's half of a link's credit-based flow control. All sizes are in bytes.
struct SendWindow {
    /// This link's share of this server's budget for all links.
    var share: Int
    /// What was sent and has not been credited.
    private(set) var inFlight: Int = 0
    private let limit: Int
    /// The window that the peer has advertised.
    private var advertised: Int
    /// The messages in flight, oldest first. Small ones are merged.
    private var batches: [(bytes: Int, records: UInt64, isChunk: Bool)] = []

    init(limit: Int) { (self.limit, share, advertised) = (limit, limit, limit) }

    var hasCredit: Bool { inFlight < min(share, advertised) }

    /// Whether less than 11/8 of the window is in flight. The extra 3/8 lets quiet scopes bypass a
    /// backlog. Two more messages of the largest size still fit within what the peer tolerates.
    var hasReserve: Bool { inFlight < min(share, advertised) / 8 * 11 }

    /// The records that await credit. The peer withholds credit for less than `creditWithheldMax`
    /// bytes even after storing them, so the result is zero below that size.
    var recordsInFlight: UInt64 {
        inFlight < SyncSpecification.creditWithheldMax ? 0 : batches.reduce(0) { $0 &+ $1.records }
    }

    /// Whether less than `limit` of file chunks is in flight. They leave half of the window free.
    func hasRoomForChunk(limit: Int) -> Bool {
        let half: Int = max(min(share, advertised) / 2, SyncSpecification.creditWithheldMax)
        let chunks: Int = batches.reduce(0) { $0 + ($1.isChunk ? $1.bytes : 0) }
        return chunks < min(limit, half)
    }

    mutating func advertise(_ byteCount: Int) { advertised = min(byteCount, limit) }

    mutating func sent(_ byteCount: Int, records: UInt64, isChunk: Bool) {
        inFlight += byteCount
        if let last = batches.last, last.bytes < SyncSpecification.creditWithheldMax {
            batches[batches.count - 1] = (last.bytes + byteCount, last.records &+ records, isChunk)
        } else {
            batches.append((byteCount, records, isChunk))
        }
    }

    /// Credit beyond what is in flight is ignored.
    mutating func credit(_ byteCount: Int) {
        var left: Int = min(byteCount, inFlight)
        inFlight -= left
        while let first = batches.first, first.bytes <= left {
            left -= first.bytes
            batches.removeFirst()
        }
        if left > 0, let first = batches.first { batches[0].bytes = first.bytes - left }
    }
}

/// The receiver's half. It tolerates twice the largest window, so no peer can fill its memory.
struct ReceiveWindow {
    /// The messages that are in the store's queue or parked.
    private(set) var pending: (messages: Int, bytes: Int) = (0, 0)
    private let limit: Int
    private var withheld: Int = 0

    init(limit: Int) { self.limit = limit }

    /// - Returns: false if the peer has exceeded its credit.
    mutating func received(_ byteCount: Int) -> Bool {
        guard byteCount <= 2 * limit - pending.bytes else { return false }
        pending = (pending.messages + 1, pending.bytes + byteCount)
        return true
    }

    /// - Returns: the credit to send; nil while it is too little to be worth a message.
    mutating func processed(_ byteCount: Int) -> Int? {
        precondition(
            pending.messages > 0 && pending.bytes >= byteCount, "the message was never received")
        pending = (pending.messages - 1, pending.bytes - byteCount)
        withheld += byteCount
        guard withheld >= SyncSpecification.creditWithheldMax else { return nil }
        return exchange(&withheld, with: 0)
    }
}

extension EngineLimits {
    /// Each link's share of the budget for commits in flight, in bytes. It changes by halves, so
    /// that peers are seldom told of a new window.
    func share(amongLinks count: Int) -> Int {
        var share: Int = bytesInFlight
        while share > bytesInFlightMin, share > bytesInFlightTotal / max(1, count) { share /= 2 }
        return share
    }
}
