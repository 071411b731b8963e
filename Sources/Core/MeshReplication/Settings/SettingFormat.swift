// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The values that a setting accepts, whatever the host and the other settings.
package struct SettingFormat: Sendable {
    package static let logLevels: [String] = [
        "trace", "debug", "info", "notice", "warning", "error", "critical",
    ]
    package static let logParts: [String] = [
        "links", "trust", "records", "content", "http", "program",
    ]

    package let kind: SettingValue.Kind
    /// The range of a number in words, such as "1 to 255".
    package private(set) var bounds: String = ""
    /// These two take a value as text, or one item of a list.
    private let accepts: @Sendable (String) -> Bool
    private let refusal: @Sendable (_ key: String, _ text: String) -> String

    /// Says why a value of this format's kind is invalid; nil if it is valid.
    package func flaw(of value: SettingValue, for key: String) -> String? {
        let texts: [String] = if case .list(let items) = value { items } else { [value.flagText] }
        return texts.first { !accepts($0) }.map { refusal(key, $0) }
    }

    package static func any(_ kind: SettingValue.Kind) -> Self {
        matching(kind, kind.rawValue) { _ in true }
    }

    package static func number(_ range: ClosedRange<Int>, _ unit: String? = nil) -> Self {
        let bounds: String = "\(range.lowerBound) to \(range.upperBound)"
        let expected: String = unit.map { "\(bounds) \($0)" } ?? bounds
        return Self(
            kind: .number, bounds: bounds, accepts: { Int($0).map(range.contains) == true },
            refusal: { "\($0) must be \(expected), not \($1)" })
    }

    static func rate(upTo limit: Int, _ unit: String) -> Self {
        Self(
            kind: .number, accepts: number(0...limit).accepts,
            refusal: { key, _ in "\(key) must be 1 to \(limit) \(unit), or 0 for unlimited" })
    }

    static func word(_ words: [String]) -> Self {
        let choice: String = words.dropLast().joined(separator: ", ") + " or " + (words.last ?? "")
        return Self(
            kind: .text, accepts: { words.contains($0.lowercased()) },
            refusal: { "\($0) must be \(choice), not '\($1)'" })
    }

    static func matching(
        _ kind: SettingValue.Kind, _ noun: String, accepts: @escaping @Sendable (String) -> Bool
    ) -> Self {
        Self(kind: kind, accepts: accepts, refusal: { "\($0): '\($1)' is not \(noun)" })
    }

    static func address(or words: [String]) -> Self {
        matching(.text, "HOST:PORT") { words.contains($0) || Address($0) != nil }
    }

    /// An empty value is allowed: it leaves an address family without a group.
    static func multicastGroup(in network: String) -> Self {
        matching(.text, "a multicast address in \(network)") { text in
            text.isEmpty || IPAddress(text).flatMap { IPNetwork(network)?.contains($0) } == true
        }
    }

    /// Unlike an `Address`, this may have the port 0.
    static let linkListener: Self = matching(.text, "HOST:PORT") { text in
        text.lastIndex(of: ":").flatMap { UInt16(text[$0...].dropFirst()) } != nil
    }

    /// A prefix length is ignored, because the address takes that of its interface.
    static let sharedAddress: Self = matching(.text, "an IPv4 address, such as 10.1.2.50") {
        IPAddress(String($0.split(separator: "/").first ?? ""))?.bytes.count == 4
    }

    package static let hours: Self = matching(.text, "a time window, such as 22:00-06:00") {
        DailyWindow($0) != nil
    }

    static let hosts: Self = Self(
        kind: .list, accepts: { !$0.contains(/^[^\[:]*:[^:]*$|[\/*]/) },
        refusal: { "\($0): '\($1)' must be a name without scheme, port or wildcard" })

    /// Browsers send an origin in lower case and without a path.
    package static let origins: Self = Self(
        kind: .list, accepts: { $0.contains(/^https?:\/\/[^\/]+$/) && $0 == $0.lowercased() },
        refusal: { "\($0): expected https://HOST or http://HOST:PORT, not '\($1)'" })

    package static let urls: Self = Self(
        kind: .list, accepts: { !AppAddresses([$0]).urls.isEmpty },
        refusal: { "\($0): expected http://HOST:PORT, not '\($1)'" })

    package static let requestRate: Self = rate(upTo: 1_000_000, "requests per second")

    static let levelsByPart: Self = matching(
        .list, "PART=LEVEL, such as links=debug (the parts are \(logParts.joined(separator: ", ")))"
    ) { item in
        let sides: [String] = item.lowercased().split(separator: "=").map(String.init)
        return sides.count == 2 && logParts.contains(sides[0]) && logLevels.contains(sides[1])
    }

    /// Every server can read every declaration, so a declared proxy must not have credentials.
    static let publicProxy: Self = Self(
        kind: .text,
        accepts: { text in
            let address: Substring? = text.wholeMatch(of: /(?:http:\/\/)?([^@\/]+)\/?/)?.1
            return text.isEmpty || address.flatMap { Address(String($0)) } != nil
        },
        refusal: { key, _ in
            "\(key): expected http://HOST:PORT; set a proxy with a password on the server itself"
        })
}
