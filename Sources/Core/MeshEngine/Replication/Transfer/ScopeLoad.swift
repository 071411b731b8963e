// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Estimates how many of a link's bytes in flight belong to each scope. The peer acknowledges bytes
/// with flow-control credit, which names no scope, so the oldest messages are assumed to have
/// arrived first. The flow-control window bounds the number of messages that are tracked.
struct ScopeLoad {
    private var messages: ArraySlice<(scope: Scope, bytes: Int)> = []
    private var totals: [Scope: Int] = [:]
    private var total = 0

    func bytes(of scope: Scope) -> Int { totals[scope] ?? 0 }

    /// - Parameter inFlight: the link's uncredited bytes, including this message.
    mutating func add(_ bytes: Int, to scope: Scope, inFlight: Int) {
        messages.append((scope, bytes))
        totals[scope, default: 0] += bytes
        total += bytes
        while let oldest = messages.first, total - oldest.bytes >= inFlight {
            messages.removeFirst()
            total -= oldest.bytes
            let left = self.bytes(of: oldest.scope) - oldest.bytes
            totals[oldest.scope] = left > 0 ? left : nil
        }
    }
}
