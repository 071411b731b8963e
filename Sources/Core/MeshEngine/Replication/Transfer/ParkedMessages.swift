// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Buffers one peer's commit messages that arrived before a dependency, such as their author's
/// certificate or a record of another log.
///
/// Later messages of the same log queue behind them. A message that times out is dropped and
/// fetched again later. Parked messages use the link's flow-control credit, which bounds the
/// buffer.
struct ParkedMessages {
    enum Need: Hashable {
        case certificate(NodeID)
        case other(Dependency)
    }

    struct Entry {
        let need: Need
        let request: IngestRequest
        let at: Instant

        var log: LogName { request.message.log }
    }

    private var entries: [Entry] = []

    var isEmpty: Bool { entries.isEmpty }

    /// Returns the need of a parked message that `message` must not overtake: one of the same log,
    /// or of the same unknown author.
    func blockingNeed(_ message: CommitsMessage) -> Need? {
        entries.first { entry in
            entry.log == message.log || entry.need == .certificate(message.author.node)
        }?.need
    }

    func waits(for need: Need) -> Bool { entries.contains { $0.need == need } }

    mutating func add(_ request: IngestRequest, _ need: Need, now: Instant) {
        entries.append(Entry(need: need, request: request, at: now))
    }

    /// Removes and returns the messages that can be retried, in order of arrival.
    mutating func take(where isReady: (Need) -> Bool) -> [IngestRequest] {
        let ready = entries.filter { isReady($0.need) }
        if !ready.isEmpty { entries.removeAll { isReady($0.need) } }
        return ready.map(\.request)
    }

    mutating func takeExpired(now: Instant, certificates: Duration, others: Duration) -> [Entry] {
        func isExpired(_ entry: Entry) -> Bool {
            if case .certificate = entry.need { return now.since(entry.at) > certificates }
            return now.since(entry.at) > others
        }
        let expired = entries.filter(isExpired)
        if !expired.isEmpty { entries.removeAll(where: isExpired) }
        return expired
    }
}
