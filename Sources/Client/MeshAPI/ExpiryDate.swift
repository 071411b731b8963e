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
    /// The longest time to live.
    private static let secondsLeftMax: Int = 3650 * 86_400

    /// Formats milliseconds since 1970, rounded down to a second.
    package static func text(milliseconds: UInt64) -> String {
        Date(timeIntervalSince1970: Double(min(milliseconds / 1000, secondsMax))).ISO8601Format()
    }

    /// The seconds that remain on this machine's clock, rounded up; nil if the text is no time.
    package static func secondsLeft(until text: String) -> Int? {
        (try? Date(text, strategy: .iso8601)).map {
            min(Int($0.timeIntervalSinceNow.rounded(.up)), secondsLeftMax)
        }
    }
}
