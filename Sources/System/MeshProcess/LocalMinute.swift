// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Times of the form `2026-03-01T06:00`. They come from the C library, because
/// FoundationEssentials has no time zone database.
package enum LocalMinute {
    /// The minute in this host's time zone, at a time in seconds since 1970.
    package static func text(at time: Int64) -> String {
        var (seconds, parts) = (time_t(clamping: time), tm())
        localtime_r(&seconds, &parts)
        return text(parts)
    }

    /// Whether the text has that form and names a minute of the calendar.
    package static func isValid(_ minute: String) -> Bool {
        let fields: [Int32] = minute.split { "-T:".contains($0) }
            .compactMap { UInt16($0).map(Int32.init) }
        guard fields.count == 5, fields[0] > 0 else { return false }
        var parts = tm()
        (parts.tm_year, parts.tm_mon, parts.tm_mday) = (fields[0] - 1900, fields[1] - 1, fields[2])
        (parts.tm_hour, parts.tm_min) = (fields[3], fields[4])
        // This call carries a field that is out of range into the next one.
        _ = timegm(&parts)
        return text(parts) == minute
    }

    private static func text(_ parts: tm) -> String {
        var (parts, bytes) = (parts, [UInt8](repeating: 0, count: 32))
        let count: Int = strftime(&bytes, bytes.count, "%04Y-%m-%dT%H:%M", &parts)
        return String(decoding: bytes[..<count], as: UTF8.self)
    }
}
