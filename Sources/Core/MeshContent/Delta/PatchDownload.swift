// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Collects the parts of one patch. It outlives links, so only the missing parts are requested
/// after a reconnection.
struct PatchDownload {
    enum Progress: Equatable {
        case incomplete
        case complete([UInt8])
        /// The target has to be requested without a delta.
        case failed(ContentEvent)
    }

    private static let timeoutsMax: Int = 3

    let delta: Delta
    /// The bytes that the download would take without the patch. A larger patch is refused.
    let bytesMax: Int
    /// The size of the patch, which arrives with the first part.
    private var total: Int?
    private var parts: [[UInt8]?] = [nil]
    private var requested: Set<Int> = []
    private var source: NodeID?
    private var timeouts: Int = 0
    private(set) var receivedBytes: Int = 0

    init(_ delta: Delta, bytesMax: Int) {
        self.delta = delta
        self.bytesMax = bytesMax
    }

    var isAwaitingResponse: Bool { !requested.isEmpty }

    /// Scales a number of bytes by the fraction of the patch that has arrived.
    func receivedShare(of bytes: Int) -> Int { bytes * receivedBytes / (total ?? 1) }

    /// Marks the next part as requested. One peer is asked at a time, so that only one computes.
    mutating func nextPart(from peer: NodeID) -> (index: Int, byteCount: Int)? {
        guard requested.isEmpty || source == peer,
            let part = parts.indices.first(where: { parts[$0] == nil && !requested.contains($0) })
        else { return nil }
        source = peer
        requested.insert(part)
        return (part, Self.size(ofPart: part, total: total ?? bytesMax))
    }

    mutating func requeue(_ part: Int) { requested.remove(part) }

    /// Returns whether to give up. Parts that time out together count once.
    mutating func recordTimeout(of part: Int) -> Bool {
        if part == parts.firstIndex(of: nil) { timeouts += 1 }
        return timeouts >= Self.timeoutsMax
    }

    mutating func receive(_ response: ContentMessage.Response, part: Int) -> Progress {
        guard requested.remove(part) != nil else { return .incomplete }
        guard case .patch(let bytes, let size) = response, size <= bytesMax else {
            return .failed(.deltaUnavailable)
        }
        guard size > 0, size == total ?? size, bytes.count == Self.size(ofPart: part, total: size)
        else { return .failed(.deltaWrong) }
        if total == nil { parts = Array(repeating: nil, count: (size - 1) / Delta.partBytes + 1) }
        total = size
        parts[part] = bytes
        receivedBytes += bytes.count
        timeouts = 0
        return receivedBytes == size ? .complete(parts.flatMap { $0 ?? [] }) : .incomplete
    }

    private static func size(ofPart part: Int, total: Int) -> Int {
        min(Delta.partBytes, total - part * Delta.partBytes)
    }
}
