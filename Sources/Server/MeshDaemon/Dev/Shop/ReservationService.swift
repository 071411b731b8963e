// SPDX-License-Identifier: Apache-2.0

import MeshClient

/// Answers each guest's request, `wanted/GUEST/SKU`, with the record `holds/GUEST/SKU`.
///
/// Only one instance in a shop decides, so two requests cannot both find the last item free. A hold
/// leaves the counter alone, so nothing has to be added back when it ends.
struct ReservationService: Sendable {
    private static let requestPrefix: String = "wanted/"
    private static let holdsPerGuestMax: Int = 5

    let site: SiteClient

    func run() async throws {
        try await site.consume("reservations", "baskets", prefix: Self.requestPrefix) { event in
            [try await self.answer(event.record)]
        }
    }

    private func answer(_ request: RecordView) async throws -> BatchWrite {
        let key: String = ShopStock.Hold.prefix + request.key.dropFirst(Self.requestPrefix.count)
        if request.deleted { return BatchWrite(op: "delete", namespace: "baskets", key: key) }
        let hold = ShopStock.Hold(key: key)
        let stock = try await ShopStock(at: site)
        let hasRoom: Bool =
            stock.holds.filter { $0.guest == hold.guest }.count < Self.holdsPerGuestMax
        let isHeld: Bool =
            stock.holds.contains(hold) || (hasRoom && stock.free[hold.sku, default: 0] > 0)
        var write = BatchWrite(
            op: "put", namespace: "baskets", key: key, contentType: "application/json",
            text: isHeld ? ShopStock.Hold.held : ShopStock.Hold.declined)
        // The hold ends with its request, or by itself if no instance is running then.
        write.ttl = "1h"
        return write
    }
}
