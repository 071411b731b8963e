// SPDX-License-Identifier: Apache-2.0

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// The member `expires` of a record: an RFC 3339 time.
package enum ExpiryDate {
    /// The last second of the year 9999. A peer's clock may show anything.
    private static let secondsMax: UInt64 = 253_402_300_799

    /// Formats milliseconds since 1970, rounded down to a second.
    package static func text(milliseconds: UInt64) -> String {
        Date(timeIntervalSince1970: Double(min(milliseconds / 1000, secondsMax))).ISO8601Format()
    }

    /// The seconds that remain on this machine's clock, rounded up; nil if the text is no time.
    package static func secondsLeft(until text: String) -> Int? {
        // The parser carries 30 February over into March, so the fields must survive a round trip.
        let fields: String = text.prefix(19) + "Z"
        guard (try? Date(fields, strategy: .iso8601))?.ISO8601Format() == fields else { return nil }
        return (try? Date(text, strategy: .iso8601)).map {
            Int($0.timeIntervalSinceNow.rounded(.up))
        }
    }
}
