// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Remembers the servers whose version is too old to link here, by `SITE/NAME`.
struct OutdatedPeers: Sendable {
    /// An entry expires after this time, because the server may by then be down for another reason.
    private static let lifetime: Duration = .seconds(3600)

    /// The names come from signed tickets, so only a larger fleet reaches the capacity.
    private var entries: BoundedCache<String, (reason: String, last: Instant)> =
        BoundedCache(capacity: 65_536)

    func reason(for name: String, at now: Instant) -> String? {
        entries[name].flatMap { now.since($0.last) < Self.lifetime ? $0.reason : nil }
    }

    /// - Returns: whether the server was not known to be outdated.
    mutating func insert(_ name: String, reason: String, at now: Instant) -> Bool {
        let isNew: Bool = self.reason(for: name, at: now) == nil
        entries[name] = (reason, now)
        return isNew
    }

    mutating func remove(_ name: String) { entries[name] = nil }
}
