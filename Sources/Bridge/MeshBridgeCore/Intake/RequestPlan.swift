// SPDX-License-Identifier: Apache-2.0

/// Divides a source's writes into requests, and the requests into queues that run concurrently.
package struct RequestPlan: Sendable {
    package typealias Request = [(position: Int, write: MappedWrite)]

    private static let writesMax = 1000
    /// Stays below the server's limit of 960 KiB, to allow for the overhead of each record.
    private static let bytesMax = 700 << 10

    private let concurrency: Int
    private let sharesRequests: Bool

    /// - Parameter batchesWrites: must be false for a broker, because an idempotency key covers a
    ///   whole request, and a broker does not redeliver messages in the same groups.
    package init(concurrency: Int, sharesRequests: Bool) {
        (self.concurrency, self.sharesRequests) = (concurrency, sharesRequests)
    }

    /// Writes to the same key go into the same queue, which preserves their order.
    func lanes(for writes: Request) -> [[Request]] {
        let chains: [[Request]]
        if sharesRequests {
            chains = Self.group(writes) { "\($0.namespace)@\($0.site ?? "")" }.map(Self.pack)
        } else {
            let groups = concurrency == 1 ? [writes] : Self.group(writes, by: \.key)
            chains = groups.map { $0.map { [$0] } }
        }
        var lanes = [[Request]](repeating: [], count: min(concurrency, chains.count))
        for (number, chain) in chains.enumerated() { lanes[number % concurrency] += chain }
        return lanes
    }

    private static func group(_ writes: Request, by name: (MappedWrite) -> String) -> [Request] {
        Dictionary(grouping: writes) { name($0.write) }.values
            .sorted { $0[0].position < $1[0].position }
    }

    private static func pack(_ writes: Request) -> [Request] {
        var (requests, room) = ([Request](), 0)
        for member in writes {
            let size: Int =
                switch member.write.effect {
                case .put(let body, _): body.count + member.write.key.utf8.count
                case .delete: member.write.key.utf8.count
                // These are sent alone: an increment needs its own idempotency key, and a patch
                // uses another endpoint.
                case .increment, .patch: bytesMax
                }
            if size >= room || requests.last?.count == writesMax {
                requests.append([])
                room = bytesMax
            }
            requests[requests.count - 1].append(member)
            room -= size
        }
        return requests
    }
}
