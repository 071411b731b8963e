// SPDX-License-Identifier: Apache-2.0

/// A number that a server has given to a log entry.
public struct ReceiptNumber: Codable, Hashable, Sendable {
    /// `NAME/SITE/SERVER/RUN`. RUN changes when the numbering restarts, as after a restore.
    public var series: String
    /// Counts from 1 within the series, without gaps.
    public var number: UInt64

    /// Creates a receipt number.
    public init(series: String, number: UInt64) { (self.series, self.number) = (series, number) }

    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("number", number)
            writer.member("series", series)
        }
    }
}
