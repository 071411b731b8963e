// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Collects the parts of one patch in order. It outlives links, so only the missing parts are
/// requested after a reconnection. The first part leads it to any that an earlier download stored.
struct PatchDownload {
    enum Progress: Equatable {
        case incomplete
        case complete([UInt8])
        /// The target has to be requested without a delta.
        case failed(ContentEvent)
    }

    private static let timeoutsMax: Int = 3

    let delta: Delta
    /// The size of the target. A larger patch is refused.
    let bytesMax: Int
    /// The size of the patch, which arrives with the first part.
    private var total: Int?
    private var bytes: [UInt8] = []
    private var stored: StoredPatch?
    /// The parts from `receivedParts` up to this one are requested.
    private var nextIndex: Int = 0
    private var source: NodeID?
    private var timeouts: Int = 0

    init(_ delta: Delta, bytesMax: Int) {
        self.delta = delta
        self.bytesMax = bytesMax
    }

    var receivedBytes: Int { bytes.count }
    /// Until the size is known, this is 1.
    var remainingBytes: Int { (total ?? 1) - bytes.count }
    var isAwaitingResponse: Bool { nextIndex > receivedParts }
    private var receivedParts: Int { bytes.count / Delta.partBytes }

    /// Scales a number of bytes by the fraction of the patch that has arrived.
    func receivedShare(of bytes: Int) -> Int { bytes * receivedBytes / (total ?? 1) }

    /// Marks the next part as requested. One peer is asked at a time, so that only one computes.
    mutating func nextPart(from peer: NodeID) -> (index: Int, byteCount: Int)? {
        let part: Int = nextIndex
        guard !isAwaitingResponse || source == peer, part * Delta.partBytes < (total ?? 1) else {
            return nil
        }
        source = peer
        nextIndex += 1
        return (part, Self.size(ofPart: part, total: total ?? bytesMax))
    }

    mutating func requeue(_ part: Int) {
        if part >= receivedParts { nextIndex = min(nextIndex, part) }
    }

    /// Returns whether to give up. Parts that time out together count once.
    mutating func recordTimeout(of part: Int) -> Bool {
        if part == receivedParts { timeouts += 1 }
        return timeouts >= Self.timeoutsMax
    }

    mutating func receive(
        _ response: ContentMessage.Response, part: Int, store: inout some ContentStore,
        counters: inout Counters<ContentEvent>
    ) -> Progress {
        guard part == receivedParts else {
            counters.add(.answerLate)
            // The gap is requested too, or this part would be fetched in a loop until it closes.
            if part > receivedParts { requeue(receivedParts) }
            return .incomplete
        }
        guard case .patch(let data, let size) = response, size <= bytesMax else {
            return .failed(.deltaUnavailable)
        }
        guard size > 0, size == total ?? size, data.count == Self.size(ofPart: part, total: size)
        else { return .failed(.deltaWrong) }
        total = size
        timeouts = 0
        bytes += data
        if bytes.count == size { return .complete(bytes) }
        if let stored {
            stored.append(data, index: part, to: &store, counters: &counters)
        } else {
            let found = StoredPatch(name: delta.name(in: store), firstPart: data, total: size)
            bytes += found.restore(from: &store, counters: &counters)
            stored = found
        }
        nextIndex = max(nextIndex, receivedParts)
        return .incomplete
    }

    private static func size(ofPart part: Int, total: Int) -> Int {
        min(Delta.partBytes, total - part * Delta.partBytes)
    }
}
