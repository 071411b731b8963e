// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// Caches encoded responses, and replays them for byte-identical reads.
///
/// The key is the whole request, so no header can be overlooked. Whatever else a response depends
/// on is checked before each use, by `Response.isCurrent` and `Admission.readmits`. A response that
/// lacks either is not cached.
final class ReplayCache: Sendable {
    private static let bytesMax: Int = 16 << 20
    private static let sightingsMax: Int = 32_768
    /// The cache is emptied this long after its first use, so an idle server frees the memory,
    /// and erased values and revoked secrets do not stay in it.
    private static let lifetime: TimeAmount = .seconds(60)

    private final class Entry: Sendable {
        let request: [UInt8]
        let response: [UInt8]
        let dateRange: Range<Int>
        let status: HTTPResponseStatus
        let isUsable: @Sendable (Peer) -> Bool

        init(
            request: [UInt8], response: EncodedResponse, status: HTTPResponseStatus,
            isUsable: @escaping @Sendable (Peer) -> Bool
        ) {
            self.response = response.bytes.withUnsafeReadableBytes { Array($0) }
            (self.request, self.status, dateRange) = (request, status, response.dateRange)
            self.isUsable = isUsable
        }

        /// Includes an allowance for the objects and the table.
        var size: Int { request.count + response.count + 512 }
    }

    private struct State {
        var entries: [Int: Entry] = [:]
        /// The keys of `entries`, from which victims are drawn.
        var keys: [Int] = []
        var size: Int = 0
        /// The keys of recent requests, whether cached or not.
        var sightings: Set<Int> = []
        var hasTimer: Bool = false
    }

    private let state = Mutex(State())

    /// The response, if the input is exactly one request whose cached response is still right.
    func response(
        to input: ByteBuffer, from peer: Peer, dates: HTTPDates
    ) -> (bytes: ByteBuffer, status: HTTPResponseStatus)? {
        guard let entry = input.withUnsafeReadableBytes({ find($0, from: peer) }),
            entry.isUsable(peer)
        else { return nil }
        let date: String = dates.lines
        guard date.utf8.count == entry.dateRange.count else { return nil }
        var bytes = ByteBuffer(bytes: entry.response)
        bytes.setString(date, at: entry.dateRange.lowerBound)
        return (bytes, entry.status)
    }

    /// Keeps a response if the request, its admission and the response all allow that.
    func store(
        _ encoded: EncodedResponse, of response: Response, to request: Request,
        readmits: @escaping Admission.Readmission, on loop: any EventLoop
    ) {
        guard let bytes = request.head.cacheKey, let isCurrent = response.isCurrent,
            encoded.remainder == nil
        else { return }
        let key: Int = bytes.withUnsafeBytes { Self.key(of: $0, from: request.peer) }
        // Requests that never recur, such as those with a trace ID, would only fill the cache.
        guard noteSighting(of: key, on: loop) else { return }
        let entry = Entry(request: bytes, response: encoded, status: response.status) {
            [isLoopback = request.peer.isLoopback] peer in
            peer.isLoopback == isLoopback && isCurrent() && readmits(peer)
        }
        state.withLock { state in
            // The timer may have fired since the sighting, and nothing would remove this entry.
            guard state.hasTimer else { return }
            let replaced: Entry? = state.entries.updateValue(entry, forKey: key)
            if replaced == nil { state.keys.append(key) }
            state.size += entry.size - (replaced?.size ?? 0)
            // Evict at random. Oldest-first would always miss if a client cycles through more keys
            // than fit.
            while state.size > Self.bytesMax, let victim = state.keys.indices.randomElement() {
                state.keys.swapAt(victim, state.keys.count - 1)
                state.size -= state.entries.removeValue(forKey: state.keys.removeLast())?.size ?? 0
            }
        }
    }

    /// - Returns: whether the request has been seen before.
    private func noteSighting(of key: Int, on loop: any EventLoop) -> Bool {
        let (isNew, hadTimer) = state.withLock { state -> (Bool, Bool) in
            if state.sightings.count >= Self.sightingsMax { state.sightings = [] }
            let isNew: Bool = state.sightings.insert(key).inserted
            return (isNew, exchange(&state.hasTimer, with: true))
        }
        if !hadTimer { loop.scheduleTask(in: Self.lifetime) { [weak self] in self?.removeAll() } }
        return !isNew
    }

    /// The entries refer to the handler's services, so a server calls this when it ends.
    func removeAll() { state.withLock { $0 = State() } }

    private func find(_ request: UnsafeRawBufferPointer, from peer: Peer) -> Entry? {
        let isRead: Bool = request.first == UInt8(ascii: "G") || request.first == UInt8(ascii: "H")
        guard isRead, request.count <= PlainHead.bytesMax else { return nil }
        let key: Int = Self.key(of: request, from: peer)
        guard let entry = state.withLock({ $0.entries[key] }) else { return nil }
        return entry.request.elementsEqual(request) ? entry : nil
    }

    /// Bytes are compared only if this keyed hash is equal, so timing reveals nothing of a token.
    private static func key(of request: UnsafeRawBufferPointer, from peer: Peer) -> Int {
        var hasher = Hasher()
        hasher.combine(bytes: request)
        hasher.combine(peer.isLoopback)
        return hasher.finalize()
    }
}
