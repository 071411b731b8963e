// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The time to live that a client gave to a value. The article `ExpiryFormat` has the layout.
package struct Lifetime: Hashable, Comparable, Sendable {
    package static let tag: UInt8 = 136
    /// The size of the extension, including its tag and length.
    package static let fieldByteCount: Int = 15
    /// From one second to 3,650 days.
    package static let validSeconds: ClosedRange<UInt32> = 1...315_360_000

    package let seconds: UInt32
    /// The writer's timestamp, which distinguishes renewals. It never decides when a key expires.
    package let start: HybridTime

    package init(seconds: UInt32, start: HybridTime) {
        self.seconds = seconds
        self.start = start
    }

    /// Returns nil if the extension is absent or malformed.
    package init?(_ extensions: Extensions) {
        guard let bytes = extensions[Self.tag] else { return nil }
        var reader = WireReader(bytes)
        guard let seconds = try? reader.u32(), let start = try? reader.u64(), reader.left == 0,
            Self.validSeconds.contains(seconds)
        else { return nil }
        self.init(seconds: seconds, start: HybridTime(start))
    }

    package var field: Extensions.Field {
        var writer = WireWriter(reserving: 12)
        writer.u32(seconds)
        writer.u64(start.value)
        return Extensions.Field(tag: Self.tag, bytes: writer.bytes)
    }

    /// Milliseconds since 1970 on the writer's clock.
    package var endMilliseconds: UInt64 { start.milliseconds + UInt64(seconds) * 1000 }

    package static func < (lhs: Lifetime, rhs: Lifetime) -> Bool {
        (lhs.endMilliseconds, lhs.start) < (rhs.endMilliseconds, rhs.start)
    }
}

extension Extensions.Field {
    /// Marks a record that yields to concurrent writes, because no client asked for its content:
    /// the tombstone of an expired key, or an unchanged field that gets another lifetime.
    package static let automatic = Extensions.Field(tag: 137, bytes: [])
}

extension Record {
    package var lifetime: Lifetime? { kind == .put ? Lifetime(extensions) : nil }
    package var isAutomatic: Bool { extensions.fields.contains(.automatic) }
    /// Whether this is the tombstone of an expired key.
    package var isExpiry: Bool { kind == .delete && part.isEmpty && isAutomatic }
}
