// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Chooses the neighbours that are asked for an acknowledgement first.
///
/// Each acknowledgement costs a signature. So a write that needs K copies in the site first asks
/// the neighbours that confirmed the last write, and asks the rest if it still waits after `delay`.
struct RequestHedging {
    /// A request that some neighbours have not been sent yet.
    struct Hedge {
        let request: AckRequest
        let level: AckLevel
        let links: [LinkID]
        let due: Instant
    }

    static let delay: Duration = .milliseconds(20)
    /// A write whose timeout is shorter than this cannot afford the delay.
    static let waitMin: Duration = .milliseconds(200)
    /// One in this many requests goes to all neighbours, so that a quicker neighbour is noticed.
    static let raceInterval: Int = 32

    /// The servers that had stored the last write when it had enough copies in the site.
    var fastestReplicas: [NodeID] = []
    private var hedges: [Hedge] = []
    private var requestCount: Int = 0

    var nextDue: Instant? { hedges.first?.due }

    /// Returns the neighbours to ask at once, and remembers the others.
    mutating func choose(
        among neighbours: [Link], for request: AckRequest, level: AckLevel, now: Instant
    ) -> [Link] {
        guard case .site(let count) = level, neighbours.count >= count,
            hedges.count < AckTracker.waitingMax
        else { return neighbours }
        requestCount = (requestCount + 1) % Self.raceInterval
        let chosen: [Link] = neighbours.filter {
            fastestReplicas.contains($0.node) && !$0.isDeparting
        }
        guard requestCount != 0, chosen.count >= count - 1 else { return neighbours }
        let others: [LinkID] = neighbours.map(\.id).filter { id in !chosen.contains { $0.id == id }
        }
        hedges.append(
            Hedge(request: request, level: level, links: others, due: now.advanced(by: Self.delay)))
        return chosen
    }

    /// Removes the hedges that are due or no longer needed, and returns those to send.
    mutating func take(dueBy time: Instant, isNeeded: (Hedge) -> Bool) -> [Hedge] {
        hedges.removeAll { !isNeeded($0) }
        let due = Array(hedges.prefix { $0.due <= time })
        hedges.removeFirst(due.count)
        return due
    }
}
