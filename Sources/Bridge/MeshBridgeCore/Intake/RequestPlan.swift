// SPDX-License-Identifier: Apache-2.0

/// Divides a source's writes into requests, and the requests into queues that run concurrently.
package struct RequestPlan: Sendable {
    package typealias Request = [(position: Int, write: MappedWrite)]

    private static let writesMax = 1000
    /// Stays below the server's limit of 960 KiB, to allow for the overhead of each record.
    private static let bytesMax = 700 << 10

    private let concurrency: Int
    let batchesWrites: Bool

    /// - Parameter batchesWrites: must be false for a broker, because an idempotency key covers a
    ///   whole request, and a broker does not redeliver messages in the same groups.
    package init(concurrency: Int, batchesWrites: Bool) {
        (self.concurrency, self.batchesWrites) = (concurrency, batchesWrites)
    }

    /// Writes to the same key go into the same queue, which preserves their order.
    func queues(for writes: Request) -> [[Request]] {
        let chains: [[Request]]  // The requests of one chain must be sent in order.
        if batchesWrites {
            chains = Self.group(writes) { "\($0.namespace)@\($0.site ?? "")" }.map(Self.batch)
        } else {
            let groups = concurrency == 1 ? [writes] : Self.group(writes, by: \.key)
            chains = groups.map { $0.map { [$0] } }
        }
        var queues = [[Request]](repeating: [], count: min(concurrency, chains.count))
        for (number, chain) in chains.enumerated() { queues[number % concurrency] += chain }
        return queues
    }

    private static func group(_ writes: Request, by name: (MappedWrite) -> String) -> [Request] {
        Dictionary(grouping: writes) { name($0.write) }.values
            .sorted { $0[0].position < $1[0].position }
    }

    private static func batch(_ writes: Request) -> [Request] {
        var (requests, capacity) = ([Request](), 0)
        for member in writes {
            let size: Int =
                switch member.write.effect {
                case .put(let body, _): body.count + member.write.key.utf8.count
                case .delete: member.write.key.utf8.count
                // These are sent alone: an increment needs its own idempotency key, and a patch
                // uses another endpoint.
                case .increment, .patch: bytesMax
                }
            if size >= capacity || requests.last?.count == writesMax {
                requests.append([])
                capacity = bytesMax
            }
            requests[requests.count - 1].append(member)
            capacity -= size
        }
        return requests
    }
}
