// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// For each dialled name, the last DNS answer that led to a server of this mesh.
///
/// The text form has one line for each name: `NAME:PORT IP:PORT IP:PORT`.
package struct AddressCache: Equatable, Sendable {
    package struct FormatError: Error, Equatable, CustomStringConvertible {
        package let description: String
    }

    private struct Entry: Equatable {
        let name: Address
        let addresses: [Address]
    }

    /// At this limit, the name that changed longest ago is evicted.
    package static let namesMax = 64
    package static let addressesMax = 8
    /// The longest text form, in bytes.
    package static let byteCountMax = namesMax * (addressesMax + 1) * (Address.byteCountMax + 1)

    private var entries: [Entry] = []

    package init() {}

    package init(decoding bytes: [UInt8]) throws(FormatError) {
        let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
        guard bytes.count <= Self.byteCountMax, lines.count <= Self.namesMax else {
            throw FormatError(description: "it is too large")
        }
        for (index, line) in lines.enumerated() {
            let fields = line.split(separator: " ")
            let parsed = fields.compactMap { Address(String($0)) }
            guard parsed.count == fields.count, (2...Self.addressesMax + 1).contains(parsed.count),
                parsed.dropFirst().allSatisfy({ IPAddress($0.bareHost) != nil })
            else {
                throw FormatError(description: "entry \(index + 1) is not NAME:PORT IP:PORT")
            }
            remember(Array(parsed.dropFirst()), for: parsed[0])
        }
    }

    package var encoded: [UInt8] {
        entries.flatMap { entry -> [UInt8] in
            let fields = ([entry.name] + entry.addresses).map(\.description)
            return Array("\(fields.joined(separator: " "))\n".utf8)
        }
    }

    package subscript(name: Address) -> [Address] {
        entries.first { $0.name == name }?.addresses ?? []
    }

    /// Replaces the addresses of a name. Another order is no change, so that round-robin DNS causes
    /// no disk writes.
    package mutating func remember(_ addresses: [Address], for name: Address) {
        let kept = Array(addresses.prefix(Self.addressesMax))
        guard !kept.isEmpty, Set(kept) != Set(self[name]) else { return }
        entries = entries.filter { $0.name != name }.suffix(Self.namesMax - 1)
        entries.append(Entry(name: name, addresses: kept))
    }
}
