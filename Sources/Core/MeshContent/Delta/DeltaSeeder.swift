// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Answers requests for patches. The host computes one patch at a time, for which the links take
/// turns, and all requests for the same delta share the result. Between two turns one small delta
/// may go ahead, so that a page does not wait for the films of every site.
struct DeltaSeeder {
    struct Request {
        let id: UInt32
        let delta: Delta
        let part: Int
    }

    static let waitingPerLinkMax: Int = 64
    private static let idleTimeout: Duration = .seconds(3600)

    private var cache: PatchCache
    private var requestedAt: Instant?
    private var waiting: [UInt64: [Request]] = [:]
    private var isComputing: Bool = false
    /// The link that had the latest turn.
    private var lastTurn: UInt64 = 0
    private var mayOvertake: Bool = false

    init(cacheBytes: Int) { cache = PatchCache(bytesMax: cacheBytes) }

    /// The caller must have checked that the peer may read both releases.
    mutating func receive(
        _ request: Request, from link: UInt64, counters: inout Counters<ContentEvent>, now: Instant
    ) -> [ContentExchange.Effect] {
        requestedAt = now
        if let cached = cache.response(part: request.part, of: request.delta, to: link, now: now) {
            return [.send(link, .give(request.id, cached))]
        }
        guard waiting[link, default: []].count < Self.waitingPerLinkMax else {
            counters.add(.deltaOverLimit)
            return [.send(link, .give(request.id, .lack))]
        }
        waiting[link, default: []].append(request)
        return computeNext()
    }

    mutating func computed(
        _ delta: Delta, _ outcome: Delta.Outcome, counters: inout Counters<ContentEvent>,
        now: Instant
    ) -> [ContentExchange.Effect] {
        isComputing = false
        if outcome == .unreadable {
            // This is not cached, because the files may be repaired.
            counters.add(.chunkLacking)
        } else {
            counters.add(.deltaComputed)
            let patch: [UInt8] = if case .patch(let bytes) = outcome { bytes } else { [] }
            if !cache.insert(patch, for: delta, now: now) { counters.add(.deltaOverLimit) }
        }
        var effects: [ContentExchange.Effect] = []
        for (link, requests) in waiting.sorted(by: { $0.key < $1.key }) {
            for request in requests where request.delta == delta {
                let response = cache.response(part: request.part, of: delta, to: link, now: now)
                effects.append(.send(link, .give(request.id, response ?? .lack)))
            }
            let others: [Request] = requests.filter { $0.delta != delta }
            waiting[link] = others.isEmpty ? nil : others
        }
        return effects + computeNext()
    }

    /// Frees the cache's memory once a rollout is over.
    mutating func tick(_ now: Instant) {
        if let requestedAt, now.since(requestedAt) > Self.idleTimeout { cache.removeAll() }
    }

    mutating func linkDown(_ link: UInt64) {
        waiting[link] = nil
        cache.removeReader(link)
    }

    private mutating func computeNext() -> [ContentExchange.Effect] {
        guard !isComputing else { return [] }
        let sorted: [UInt64] = waiting.keys.sorted()
        let links: [UInt64] = sorted.filter { $0 > lastTurn } + sorted.filter { $0 <= lastTurn }
        let deltas: [Delta] = links.flatMap { waiting[$0] ?? [] }.map(\.delta)
        guard let link = links.first, let next = deltas.first else { return [] }
        let small: Delta? = mayOvertake ? deltas.first(where: \.isSmall) : nil
        isComputing = true
        mayOvertake = small == nil
        if small == nil { lastTurn = link }
        return [.compute(small ?? next)]
    }
}
