// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Synchronization

/// The `Server` and `Date` header lines, formatted once per second (RFC 9110, §6.6.1).
final class HTTPDates: Sendable {
    private let cached = Mutex<(second: Int64, lines: String)>((-1, ""))

    private let serverName: String

    init(serverName: String) { self.serverName = serverName }

    var lines: String {
        let now = Int64(Glibc.time(nil))
        return cached.withLock { cached in
            if cached.second != now {
                var (seconds, parts) = (time_t(now), tm())
                gmtime_r(&seconds, &parts)
                let day = Self.days[Int(parts.tm_wday) % 7]
                let month = Self.months[Int(parts.tm_mon) % 12]
                func twoDigits(_ number: Int32) -> String {
                    number < 10 ? "0\(number)" : "\(number)"
                }
                let time = [parts.tm_hour, parts.tm_min, parts.tm_sec].map(twoDigits)
                    .joined(separator: ":")
                let date = "\(twoDigits(parts.tm_mday)) \(month) \(1900 + parts.tm_year)"
                cached = (now, "Server: \(serverName)\r\nDate: \(day), \(date) \(time) GMT\r\n")
            }
            return cached.lines
        }
    }

    private static let days = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
    private static let months = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ]
}
