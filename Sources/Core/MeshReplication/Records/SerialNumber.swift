// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A consecutive number for a sales receipt, carried by a log entry. Layout: `RecordFormat`.
package struct SerialNumber: Hashable, Sendable {
    private static let tag: UInt8 = 134
    /// The extension's maximum size: tag and length (3), series (1 + 255) and number (8).
    package static let fieldByteCountMax: Int = 3 + 1 + 255 + 8
    /// Every JSON parser can represent numbers up to this one.
    package static let numberMax: UInt64 = 1 << 53 - 1

    /// `NAME/SITE/SERVER/RUN`, where RUN is random and changes whenever numbering restarts.
    package let series: String
    package let number: UInt64

    package init(series: String, number: UInt64) { (self.series, self.number) = (series, number) }

    /// Returns nil if a record has no number or a malformed one.
    package init?(_ extensions: Extensions) {
        guard let bytes = extensions[Self.tag] else { return nil }
        var reader = WireReader(bytes)
        guard let decoded = try? SerialNumber(from: &reader), reader.left == 0 else { return nil }
        self = decoded
    }

    package init(from reader: inout WireReader) throws(WireError) {
        series = String(decoding: try reader.short(), as: UTF8.self)
        number = try reader.u64()
        let names: [Substring] = series.split(separator: "/", omittingEmptySubsequences: false)
        guard names.count == 4, names.allSatisfy({ Name.isValid($0) }),
            (1...Self.numberMax).contains(number)
        else { throw .invalid("receipt number") }
    }

    package func encode(to writer: inout WireWriter) {
        writer.short(series.utf8)
        writer.u64(number)
    }

    package var field: Extensions.Field {
        var writer = WireWriter()
        encode(to: &writer)
        return Extensions.Field(tag: Self.tag, bytes: writer.bytes)
    }
}
