// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The outstanding requests to one peer, and the limit on their total size.
///
/// The limit is fixed within a site. Across the WAN it keeps the sender supplied and its queue of
/// responses short, because a request of another download waits behind that queue. Congestion is
/// left to the link. The limit moves towards a latency slightly above the lowest of the current
/// period. Each period begins by halving it, which drains the queue and shows the round trip again.
struct RequestWindow {
    struct Request {
        enum Subject {
            case manifest(offset: Int)
            case chunks([Int])
            case patch(Delta, part: Int)
        }

        let manifest: Digest
        let subject: Subject
        let byteCount: Int
        let sentAt: Instant
    }

    /// The target latency exceeds the lowest by a quarter, and by this much.
    private static let slackSeconds: Double = 0.125
    /// A period lasts eight times its lowest latency, within these bounds.
    private static let periodSeconds: ClosedRange<Double> = 2...16

    private let tuning: ContentTuning
    private let isLAN: Bool
    private var requests: [UInt32: Request] = [:]
    private var bytesInFlight: Int = 0
    private var limit: Int
    private var periodStart: Instant?
    private var lowestLatencySeconds: Double?
    private var lastProgress: Instant?

    init(isLAN: Bool, tuning: ContentTuning) {
        self.tuning = tuning
        self.isLAN = isLAN
        limit = isLAN ? tuning.windowMax : tuning.wanWindowMin
    }

    /// The size at which a request for chunks is full.
    var requestBytes: Int { min(limit / 4, tuning.requestBytesMax) }
    var outstanding: [Request] { Array(requests.values) }

    /// A download without an outstanding request may exceed the limit a little, so that its round
    /// trips wait only for the sender's queue.
    func isOpen(to manifest: Digest) -> Bool {
        if bytesInFlight < limit || requests.count < 2 { return true }
        return bytesInFlight < limit + tuning.requestBytesMax
            && !requests.values.contains { $0.manifest == manifest }
    }

    mutating func recordProgress(at now: Instant) { lastProgress = now }

    mutating func add(_ request: Request, id: UInt32) {
        requests[id] = request
        bytesInFlight += request.byteCount
    }

    /// Removes the request that a response names, and adapts the limit to its latency.
    mutating func complete(_ id: UInt32, at now: Instant) -> Request? {
        guard let request = remove(id) else { return nil }
        if !isLAN, request.sentAt >= periodStart ?? request.sentAt { adapt(to: request, at: now) }
        return request
    }

    /// Removes and returns the requests that have timed out.
    mutating func tick(_ now: Instant) -> [Request] {
        if !isLAN, isPeriodOver(at: now) {
            periodStart = now
            lowestLatencySeconds = nil
            limit = max(limit / 2, tuning.wanWindowMin)
        }
        return requests.filter { hasTimedOut($0.value, at: now) }.keys.compactMap { remove($0) }
    }

    /// A window's worth of responses scales the limit by target ÷ latency, or at most doubles it.
    private mutating func adapt(to request: Request, at now: Instant) {
        let latency: Double = max(now.since(request.sentAt).seconds, 1e-6)
        let lowest: Double = min(lowestLatencySeconds ?? latency, latency)
        lowestLatencySeconds = lowest
        let growth: Double = min((lowest * 1.25 + Self.slackSeconds) / latency - 1, 1)
        let isInUse: Bool = bytesInFlight + request.byteCount >= limit / 2
        guard growth < 0 || isInUse else { return }
        limit += Int(Double(request.byteCount) * growth)
        limit = min(max(limit, tuning.wanWindowMin), tuning.windowMax)
    }

    private func isPeriodOver(at now: Instant) -> Bool {
        guard let periodStart else { return true }
        guard lowestLatencySeconds != nil || requests.isEmpty else { return false }
        let length: Double = max(8 * (lowestLatencySeconds ?? 0), Self.periodSeconds.lowerBound)
        return now.since(periodStart).seconds > min(length, Self.periodSeconds.upperBound)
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
