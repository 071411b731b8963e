// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Delays the return of something that has failed, and for longer after each relapse, so that an
/// intermittent fault cannot make the gateway role flap.
struct HoldDown {
    private static let shortest: Duration = .seconds(30)
    private static let longest: Duration = .seconds(900)
    /// A failure this soon after a recovery is a relapse.
    private static let relapseWindow: Duration = .seconds(900)

    private var period: Duration = Self.shortest
    private var end: Instant?

    func isOver(now: Instant) -> Bool { end.map { $0 <= now } ?? true }

    /// Starts the period again. Only a failure after its end doubles it.
    mutating func failed(now: Instant) {
        if let end, end <= now {
            let isRelapse: Bool = now.since(end) < Self.relapseWindow
            period = isRelapse ? min(period * 2, Self.longest) : Self.shortest
        }
        extend(now: now)
    }

    /// Starts the period again at its present length.
    mutating func extend(now: Instant) { end = now.advanced(by: period) }
}
