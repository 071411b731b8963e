// SPDX-License-Identifier: Apache-2.0

/// DNS names that stand for IP addresses in certificates. Nobody resolves them.
///
/// BoringSSL rejects every address below an issuer that is limited to some addresses, but it
/// enforces limits on names. An address is written backwards in hexadecimal digits, so that a
/// network is a domain: 10.2.0.0/16 is `2.0.a.0.ip4.internal`.
package enum AddressName {
    /// The name of an address, or the domains that make up a CIDR block; none for other text.
    package static func all(of text: String) -> [String] {
        let parts: [Substring] = text.split(separator: "/")
        guard let all = parts.first.flatMap(digits),
            let bits: Int = parts.count > 1 ? Int(parts[1]) : all.count * 4,
            (1...all.count * 4).contains(bits)
        else { return [] }
        let fixed: [Int] = Array(all.prefix((bits + 3) / 4))
        let spare: Int = fixed.count * 4 - bits
        let domain: String = all.count == 8 ? "ip4.internal" : "ip6.internal"
        return (0..<16).filter { $0 >> spare == fixed[fixed.count - 1] >> spare }.map { last in
            let digits: [Int] = [last] + fixed.dropLast().reversed()
            return digits.map { String($0, radix: 16) + "." }.joined() + domain
        }
    }

    private static func digits(of address: Substring) -> [Int]? {
        guard address.contains(":") else {
            let bytes: [UInt8?] = address.split(separator: ".").map { UInt8($0) }
            guard bytes.count == 4, !bytes.contains(nil) else { return nil }
            return bytes.compactMap(\.self).flatMap { [Int($0) / 16, Int($0) % 16] }
        }
        var groups: [UInt16?] = []
        let texts: [Substring] = address.split(separator: ":", omittingEmptySubsequences: false)
        for text in texts where !text.isEmpty { groups.append(UInt16(text, radix: 16)) }
        if let gap = texts.firstIndex(of: ""), groups.count < 8 {
            groups.insert(contentsOf: Array(repeating: 0, count: 8 - groups.count), at: gap)
        }
        guard groups.count == 8, !groups.contains(nil) else { return nil }
        return groups.compactMap(\.self).flatMap { (group: UInt16) -> [Int] in
            [12, 8, 4, 0].map { (shift: Int) -> Int in (Int(group) >> shift) % 16 }
        }
    }
}
