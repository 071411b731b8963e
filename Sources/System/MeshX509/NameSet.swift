// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// DNS names and IP networks: the subjects of a certificate, or an authority's name constraints
/// (RFC 5280, section 4.2.1.10). As a constraint, a DNS name includes its subdomains.
package struct NameSet: Hashable, Sendable {
    /// A CIDR block. A single address has a full mask.
    struct Network: Hashable, Sendable {
        let address: [UInt8]
        let mask: [UInt8]

        init?(address: [UInt8], mask: [UInt8]) {
            guard [4, 16].contains(address.count), mask.count == address.count else { return nil }
            self.address = zip(address, mask).map { $0 & $1 }
            self.mask = mask
        }

        init?(_ text: String) {
            let parts: [Substring] = text.split(separator: "/", omittingEmptySubsequences: false)
            let isV6: Bool = text.contains(":")
            var bytes: [UInt8] = Array(repeating: 0, count: isV6 ? 16 : 4)
            let width: Int = bytes.count * 8
            guard parts.count <= 2,
                inet_pton(isV6 ? AF_INET6 : AF_INET, String(parts[0]), &bytes) == 1,
                let bits: Int = parts.count == 2 ? Int(parts[1]) : width, (0...width).contains(bits)
            else { return nil }
            self.init(
                address: bytes,
                mask: bytes.indices.map { (index: Int) -> UInt8 in
                    ~(UInt8.max >> max(0, bits - 8 * index))
                })
        }

        var bits: Int { mask.reduce(0) { $0 + $1.nonzeroBitCount } }
        var isAddress: Bool { bits == mask.count * 8 }

        func contains(_ other: Network) -> Bool {
            bits <= other.bits && Network(address: other.address, mask: mask) == self
        }
    }

    /// These are in lower case.
    package internal(set) var domains: Set<String> = []
    var networks: Set<Network> = []

    /// Parses DNS names, addresses and CIDR blocks. Returns nil if one is malformed.
    package init?(_ entries: [String]) {
        for entry in entries {
            if let network = Network(entry) {
                networks.insert(network)
                continue
            }
            guard Self.isDomain(entry) else { return nil }
            domains.insert(entry.lowercased())
        }
    }

    package init() {}

    /// A name whose last label is a number is a mistyped address, such as `10.2.0.256`.
    package static func isDomain(_ text: String) -> Bool {
        let labels: [Substring] = text.split(separator: ".", omittingEmptySubsequences: false)
        return text.utf8.count <= 253 && labels.last?.allSatisfy(\.isNumber) == false
            && labels.allSatisfy { label in
                !label.isEmpty
                    && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") }
            }
    }

    /// The names, addresses and blocks, as `init` takes them.
    package var entries: [String] {
        domains.sorted()
            + networks.map { Self.text($0.address) + ($0.isAddress ? "" : "/\($0.bits)") }.sorted()
    }

    /// The names and the single addresses.
    package var hosts: NameSet {
        var result: NameSet = self
        result.networks = networks.filter(\.isAddress)
        return result
    }

    /// The addresses and blocks.
    package var addresses: NameSet {
        var result: NameSet = self
        result.domains = []
        return result
    }

    /// The entries without the malformed names, which version 0.4.0 accepted.
    package var wellFormed: NameSet {
        var result: NameSet = self
        result.domains = domains.filter(Self.isDomain)
        return result
    }

    package func union(_ other: NameSet) -> NameSet {
        var result: NameSet = self
        result.domains.formUnion(other.domains)
        result.networks.formUnion(other.networks)
        return result
    }

    package func subtracting(_ other: NameSet) -> NameSet {
        var result: NameSet = self
        result.domains.subtract(other.domains)
        result.networks.subtract(other.networks)
        return result
    }

    /// The entries that satisfy name constraints. These do not restrict a kind of name that they
    /// do not mention.
    package func permitted(by constraints: NameSet) -> NameSet {
        var result: NameSet = self
        result.domains = domains.filter { name in
            constraints.domains.isEmpty
                || constraints.domains.contains {
                    name == $0 || name.hasSuffix($0.hasPrefix(".") ? $0 : ".\($0)")
                }
        }
        result.networks = networks.filter { network in
            constraints.networks.isEmpty || constraints.networks.contains { $0.contains(network) }
        }
        return result
    }

    /// The extension `subjectAltName` in OpenSSL's syntax.
    var subjectAltName: String {
        (domains.map { "DNS:\($0)" } + networks.map { "IP:\(Self.text($0.address))" }).sorted()
            .joined(separator: ",")
    }

    /// The extension `nameConstraints` in OpenSSL's syntax. Despite RFC 5280 it is not critical,
    /// because Mbed TLS could not parse the certificate. Verifiers that know it still enforce it.
    var nameConstraints: String {
        let blocks: [String] = networks.map { "IP:\(Self.text($0.address))/\(Self.text($0.mask))" }
        return (domains.map { "DNS:\($0)" } + blocks).sorted().map { "permitted;\($0)" }
            .joined(separator: ",")
    }

    private static func text(_ address: [UInt8]) -> String {
        var text: [CChar] = Array(repeating: 0, count: Int(INET6_ADDRSTRLEN))
        inet_ntop(
            address.count == 4 ? AF_INET : AF_INET6, address, &text, socklen_t(INET6_ADDRSTRLEN))
        return String(
            decoding: text.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }
}
