// SPDX-License-Identifier: Apache-2.0

/// A numeric IPv4 or IPv6 address. Host names are never resolved.
public struct IPAddress: Hashable, Sendable {
    /// 4 or 16 bytes, in network order.
    public let bytes: [UInt8]

    /// Parses an IPv4 or IPv6 address (RFC 4291, section 2.2) and ignores any `%interface`; nil if
    /// it is malformed. An IPv4-mapped IPv6 address becomes the IPv4 address.
    public init?(_ text: String) {
        let address = text.prefix { $0 != "%" }
        let parsed = address.contains(":") ? Self.v6(address) : Self.v4(address)
        guard let parsed else { return nil }
        let mapped: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff]
        bytes = parsed.starts(with: mapped) ? Array(parsed.suffix(4)) : parsed
    }

    private static func v4(_ text: Substring) -> [UInt8]? {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 4 else { return nil }
        var bytes: [UInt8] = []
        for part in parts {
            guard (1...3).contains(part.utf8.count), part.utf8.allSatisfy({ isDigit($0) }),
                let byte = UInt8(part)
            else { return nil }
            bytes.append(byte)
        }
        return bytes
    }

    private static func v6(_ text: Substring) -> [UInt8]? {
        // "::" abbreviates a run of zeros and may occur only once.
        let characters = Array(text)
        let gaps = characters.indices.dropLast().filter {
            characters[$0] == ":" && characters[$0 + 1] == ":"
        }
        guard let gap = gaps.first else {
            let parsed = groups(characters[...])
            return parsed?.count == 16 ? parsed : nil
        }
        guard gaps.count == 1, let head = groups(characters[..<gap], mayEndInV4: false),
            let tail = groups(characters[(gap + 2)...]), head.count + tail.count <= 14
        else { return nil }
        return head + [UInt8](repeating: 0, count: 16 - head.count - tail.count) + tail
    }

    /// Parses groups of up to four hexadecimal digits. The last may be a dotted IPv4 address.
    private static func groups(_ text: ArraySlice<Character>, mayEndInV4: Bool = true) -> [UInt8]? {
        if text.isEmpty { return [] }
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        var bytes: [UInt8] = []
        for (index, part) in parts.enumerated() {
            let group = Substring(String(part))
            if mayEndInV4, index == parts.count - 1, group.contains("."), let last = v4(group) {
                bytes += last
                continue
            }
            guard (1...4).contains(group.utf8.count), group.utf8.allSatisfy({ Hex.isDigit($0) }),
                let number = UInt16(group, radix: 16)
            else { return nil }
            bytes += [UInt8(number >> 8), UInt8(number & 0xff)]
        }
        return bytes.count <= 16 ? bytes : nil
    }

    private static func isDigit(_ byte: UInt8) -> Bool { (0x30...0x39).contains(byte) }
}

/// A CIDR block of IP addresses, such as `10.0.0.0/8`.
public struct IPNetwork: Hashable, Sendable {
    private let address: IPAddress
    private let bits: Int

    /// Creates a network with a prefix length of `bits`; nil if that is out of range.
    public init?(_ address: IPAddress, bits: Int) {
        guard (0...address.bytes.count * 8).contains(bits) else { return nil }
        self.address = address
        self.bits = bits
    }

    /// Parses `ADDRESS/BITS`; nil if it is malformed.
    public init?(_ text: String) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2, let address = IPAddress(String(parts[0])),
            parts[1].utf8.allSatisfy({ (0x30...0x39).contains($0) }), let bits = Int(parts[1])
        else { return nil }
        // The prefix length of an IPv4-mapped address includes the 96 bits of `::ffff:`.
        let isMapped: Bool = address.bytes.count == 4 && parts[0].contains(":") && bits >= 96
        self.init(address, bits: isMapped ? bits - 96 : bits)
    }

    /// Whether an address is in it.
    public func contains(_ other: IPAddress) -> Bool {
        guard other.bytes.count == address.bytes.count else { return false }
        return (0..<bits).allSatisfy { bit in
            (other.bytes[bit / 8] ^ address.bytes[bit / 8]) & (0x80 >> UInt8(bit % 8)) == 0
        }
    }

    /// The private, link-local and loopback ranges (RFC 1918, 6598, 3927, 4193, 4291).
    public static let privateNetworks: [IPNetwork] = [
        "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16",
        "127.0.0.0/8", "fc00::/7", "fe80::/10", "::1/128",
    ].compactMap { IPNetwork($0) }
}
