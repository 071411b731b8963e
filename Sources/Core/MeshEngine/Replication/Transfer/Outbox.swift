// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Queues the streams for one peer. A stream describes commits to send, such as the tail of a log.
/// The store reads one page of one stream at a time.
struct Outbox {
    private(set) var isReading = false
    private let isFair: Bool
    /// One queue for each scope if the outbox is fair, otherwise a single one.
    private var queues: [Scope?: [StreamRequest]] = [:]
    /// The keys of `queues`, in the order in which they are served.
    private var roundRobin: [Scope?] = []
    private(set) var count = 0

    /// - Parameter isFair: whether scopes take turns. Streams of one scope always stay in order.
    init(isFair: Bool = false) { self.isFair = isFair }

    var isEmpty: Bool { !isReading && roundRobin.isEmpty }

    /// Appends streams, and returns how many were dropped at the limit. A later anti-entropy round
    /// finds those again.
    mutating func add(_ streams: [StreamRequest], limit: Int) -> Int {
        let capacity = limit > count ? limit - count : 0
        for stream in streams.prefix(capacity) { insert(stream, isFirst: false) }
        return streams.count > capacity ? streams.count - capacity : 0
    }

    /// Whether a backfill of a log is queued. The peer repeats its request in every round.
    func isBackfilling(_ log: LogName) -> Bool {
        queues.values.joined().contains {
            if case .backfill(log.scope, log.author, _, _) = $0 { true } else { false }
        }
    }

    /// Gives the next turn to the first scope with flow-control credit; false if none has any.
    mutating func moveToFront(_ hasCredit: (Scope?) -> Bool) -> Bool {
        guard let index = roundRobin.firstIndex(where: hasCredit) else { return false }
        roundRobin.insert(roundRobin.remove(at: index), at: 0)
        return true
    }

    /// Dequeues the next stream to read, and drops any before it for which `isRefused` is true.
    ///
    /// - Returns: the stream, which is nil during a read or if none is queued, and the number
    ///   dropped.
    mutating func next(
        unless isRefused: (StreamRequest) -> Bool
    ) -> (stream: StreamRequest?, refused: Int) {
        guard !isReading else { return (nil, 0) }
        var refused = 0
        while let key = roundRobin.first, let stream = queues[key]?.removeFirst() {
            count -= 1
            roundRobin.removeFirst()
            if queues[key]?.isEmpty == true { queues[key] = nil } else { schedule(key) }
            guard isRefused(stream) else {
                isReading = true
                return (stream, refused)
            }
            refused += 1
        }
        return (nil, refused)
    }

    /// Ends a read, and puts the rest of its stream at the front of its queue.
    mutating func didRead(rest: StreamRequest?) {
        precondition(isReading, "no read was in progress")
        isReading = false
        if let rest { insert(rest, isFirst: true) }
    }

    private mutating func insert(_ stream: StreamRequest, isFirst: Bool) {
        let key = isFair ? stream.scope : nil
        let length = queues[key]?.count ?? 0
        if length == 0 { schedule(key) }
        queues[key, default: []].insert(stream, at: isFirst ? 0 : length)
        count += 1
    }

    /// System scopes go first: other records wait for the policies in them.
    private mutating func schedule(_ key: Scope?) {
        let index = key?.isBuiltIn == true ? roundRobin.firstIndex { $0?.isBuiltIn != true } : nil
        roundRobin.insert(key, at: index ?? roundRobin.endIndex)
    }
}
