// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// What the operator allows to be purged from a namespace. It is part of the policy document.
package enum Retention: Hashable, Sendable {
    /// Nothing.
    case forever
    /// Log entries, tombstones and superseded versions that are older than this.
    case period(RetentionPeriod)
    /// Everything.
    case dropped

    private static let periodTag: UInt8 = 129
    private static let droppedTag: UInt8 = 130

    /// Decodes the setting. An unreadable period counts as `forever`, so that nothing is purged.
    init(_ extensions: Extensions) {
        if extensions[Self.droppedTag] != nil {
            self = .dropped
            return
        }
        var reader = WireReader(extensions[Self.periodTag] ?? [])
        let period = (try? reader.u32()).flatMap(RetentionPeriod.init(seconds:))
        self = (try? reader.finish()).flatMap { period }.map(Retention.period) ?? .forever
    }

    var fields: [Extensions.Field] {
        switch self {
        case .forever: return []
        case .dropped: return [Extensions.Field(tag: Self.droppedTag, bytes: [])]
        case .period(let period):
            var writer = WireWriter()
            writer.u32(period.seconds)
            return [Extensions.Field(tag: Self.periodTag, bytes: writer.bytes)]
        }
    }

    package var period: RetentionPeriod? {
        if case .period(let period) = self { period } else { nil }
    }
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
