// SPDX-License-Identifier: Apache-2.0

/// A period of each day in local time, such as `22:00-06:00`.
package struct DailyWindow: Sendable {
    private let from: String
    private let to: String

    package init(from: String, to: String) {
        self.from = from
        self.to = to
    }

    package init?(_ text: String) {
        let ends: [String] = text.split(separator: "-").map(String.init)
        guard ends.count == 2, ends.allSatisfy(Self.isTimeOfDay), ends[0] != ends[1] else {
            return nil
        }
        self.init(from: ends[0], to: ends[1])
    }

    /// Whether the window includes a time of day, which is given as `hh:mm`.
    package func contains(_ time: String) -> Bool {
        from <= to ? (from..<to).contains(time) : time >= from || time < to
    }

    private static func isTimeOfDay(_ text: String) -> Bool {
        let parts: [UInt8] = text.split(separator: ":").compactMap { UInt8($0) }
        return text.utf8.count == 5 && parts.count == 2 && parts[0] < 24 && parts[1] < 60
    }
}
