// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// What the operator allows to be purged from a namespace. It is part of the policy document.
package enum Retention: Hashable, Sendable {
    /// Nothing.
    case forever
    /// Log entries, idle counters, tombstones and superseded versions that are older than this.
    case period(RetentionPeriod)
    /// The keys whose time to live ended at least this long ago.
    case expiredKeys(RetentionPeriod)
    /// Everything.
    case dropped

    /// What a new namespace gets if its keys can have a time to live.
    package static let defaultForExpiry: Retention =
        RetentionPeriod("30d").map(Retention.expiredKeys) ?? .forever

    private static let droppedTag: UInt8 = 130
    private static let expiredKeysTag: UInt8 = 133

    /// Counters have a tag of their own, because earlier releases could sign a period for them that
    /// had no effect.
    private static func periodTag(for merge: MergeKind) -> UInt8 { merge == .counter ? 132 : 129 }

    /// Decodes the setting. An unreadable period counts as `forever`, so that nothing is purged.
    init(_ extensions: Extensions, merge: MergeKind) {
        func decode(_ tag: UInt8) -> RetentionPeriod? {
            var reader = WireReader(extensions[tag] ?? [])
            let period = (try? reader.u32()).flatMap(RetentionPeriod.init(seconds:))
            return (try? reader.finish()).flatMap { period }
        }
        if extensions[Self.droppedTag] != nil {
            self = .dropped
        } else if let period = decode(Self.periodTag(for: merge)) {
            self = .period(period)
        } else if merge.supportsExpiry, let period = decode(Self.expiredKeysTag) {
            self = .expiredKeys(period)
        } else {
            self = .forever
        }
    }

    func fields(for merge: MergeKind) -> [Extensions.Field] {
        if self == .dropped { return [Extensions.Field(tag: Self.droppedTag, bytes: [])] }
        guard let listingPeriod else { return [] }
        var writer = WireWriter()
        writer.u32(listingPeriod.seconds)
        let tag: UInt8 = period == nil ? Self.expiredKeysTag : Self.periodTag(for: merge)
        return [Extensions.Field(tag: tag, bytes: writer.bytes)]
    }

    package var period: RetentionPeriod? {
        if case .period(let period) = self { period } else { nil }
    }

    package var expiredKeysPeriod: RetentionPeriod? {
        if case .expiredKeys(let period) = self { period } else { nil }
    }

    /// The age at which the centre lists records, whichever kinds of them the setting covers.
    package var listingPeriod: RetentionPeriod? { period ?? expiredKeysPeriod }
}

/// A whole number of seconds, written as `400d`, `12h`, `30m` or `5s`.
package struct RetentionPeriod: Hashable, Sendable, LosslessStringConvertible {
    private static let units: [(suffix: Character, seconds: UInt32)] = [
        ("d", 86_400), ("h", 3600), ("m", 60), ("s", 1),
    ]

    package let seconds: UInt32

    package init?(seconds: UInt32) {
        guard seconds > 0 else { return nil }
        self.seconds = seconds
    }

    /// Returns nil for other text, for zero, and for more than 49,710 days.
    package init?(_ text: String) {
        guard let unit = Self.units.first(where: { $0.suffix == text.last }),
            text.utf8.dropLast().allSatisfy({ (0x30...0x39).contains($0) }),
            let count = UInt32(text.dropLast())
        else { return nil }
        let (seconds, overflow) = count.multipliedReportingOverflow(by: unit.seconds)
        if overflow { return nil }
        self.init(seconds: seconds)
    }

    /// The period in the largest unit that divides it.
    package var description: String {
        let unit = Self.units.first { seconds % $0.seconds == 0 } ?? ("s", 1)
        return "\(seconds / unit.seconds)\(unit.suffix)"
    }

    package var duration: Duration { .seconds(seconds) }
}
