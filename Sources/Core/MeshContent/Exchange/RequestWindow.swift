// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The outstanding requests to one peer, and the limit on their total size.
///
/// The limit is fixed within a site. Across the WAN it grows while latency stays near its minimum,
/// and shrinks when responses begin to queue, as in LEDBAT (RFC 6817).
struct RequestWindow {
    struct Request {
        enum Subject {
            case manifest
            case chunks([Int])
            case patch(Delta, part: Int)
        }

        let manifest: Digest
        let subject: Subject
        let byteCount: Int
        let sentAt: Instant
    }

    private static let stepBytes: Int = 8 << 10

    private let tuning: ContentTuning
    private let isLAN: Bool
    private var requests: [UInt32: Request] = [:]
    private var bytesInFlight: Int = 0
    private var limit: Int
    private var minimumLatency: Duration?
    private var lastProgress: Instant?

    init(isLAN: Bool, tuning: ContentTuning) {
        self.tuning = tuning
        self.isLAN = isLAN
        limit = isLAN ? tuning.lanWindow : tuning.wanWindow
    }

    var isOpen: Bool { bytesInFlight < limit }
    var outstanding: [Request] { Array(requests.values) }

    mutating func recordProgress(at now: Instant) { lastProgress = now }

    mutating func add(_ request: Request, id: UInt32) {
        requests[id] = request
        bytesInFlight += request.byteCount
    }

    /// Removes the request that a response names, and adapts the limit to its latency.
    mutating func complete(_ id: UInt32, at now: Instant) -> Request? {
        guard let request = remove(id) else { return nil }
        guard !isLAN, request.byteCount >= tuning.wanRequestBytes / 2 else { return request }
        let latency: Duration = now.since(request.sentAt)
        let minimum: Duration = min(minimumLatency ?? latency, latency)
        minimumLatency = minimum
        if latency > minimum + tuning.queueDelayMax {
            limit = max(tuning.wanWindowMin, limit - Self.stepBytes)
        } else {
            limit = min(tuning.wanWindowMax, limit + Self.stepBytes)
        }
        return request
    }

    mutating func removeTimedOut(at now: Instant) -> [Request] {
        requests.filter { hasTimedOut($0.value, at: now) }.keys.compactMap { remove($0) }
    }

    private func hasTimedOut(_ request: Request, at now: Instant) -> Bool {
        let age: Duration = now.since(request.sentAt)
        guard age > tuning.timeout else { return false }
        guard !isLAN, let lastProgress else { return true }
        // Repeating a request on a slow link would only transfer the response twice.
        return now.since(lastProgress) > tuning.stallMax || age > tuning.timeoutMax
    }

    private mutating func remove(_ id: UInt32) -> Request? {
        bytesInFlight -= requests[id]?.byteCount ?? 0
        return requests.removeValue(forKey: id)
    }
}
