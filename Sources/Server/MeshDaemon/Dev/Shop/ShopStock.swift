// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient

/// An example shop's items that are reserved, and those that are free.
struct ShopStock: Sendable {
    /// One item that is reserved for a guest.
    struct Hold: Equatable, Sendable {
        static let prefix: String = "holds/"
        static let held: String = #""held""#
        static let declined: String = #""declined""#

        let guest: String
        let sku: String

        init(key: String) {
            let path: Substring = key.dropFirst(Self.prefix.count)
            guest = String(path.prefix { $0 != "/" })
            sku = String(path.dropFirst(guest.count + 1))
        }
    }

    private struct Counter: Decodable {
        let value: Int64
    }

    let holds: [Hold]
    /// The counters less the holds, by SKU.
    let free: [String: Int64]

    init(at site: SiteClient) async throws {
        // In the other order, a reserved item that is sold between the reads would seem free.
        let answers: [RecordView] = try await site.list("baskets", prefix: Hold.prefix).records
        let counters: [RecordView] = try await site.list("stock").records
        let holds: [Hold] = answers.filter { $0.text == Hold.held }.map { Hold(key: $0.key) }
        var free: [String: Int64] = [:]
        for record in counters {
            let json = Data((record.text ?? "").utf8)
            let count: Int64 = try JSONDecoder().decode(Counter.self, from: json).value
            let reserved = Int64(holds.filter { $0.sku == record.key }.count)
            free[record.key] = max(count, reserved) - reserved
        }
        self.holds = holds
        self.free = free
    }
}
