// SPDX-License-Identifier: Apache-2.0

import MeshClient

/// Copies an example shop's free stock into one record that guests and other shops can read.
///
/// It also writes when nothing has changed, so the record's age shows how current the figures are.
struct StockReporter: Sendable {
    private static let heartbeat: Duration = .seconds(5)

    let shop: String
    let site: SiteClient

    func run() async throws {
        try await site.lease("stock-report") { _ in try await self.publishChanges() }
    }

    private func publishChanges() async throws {
        var reported: [String: Int64] = [:]
        var due: ContinuousClock.Instant = .now
        while true {
            let free: [String: Int64] = try await ShopStock(at: site).free
            if !free.isEmpty, free != reported || due <= .now {
                _ = try await site.ask { (server: NodeClient) -> WriteView in
                    try await server.put("availability", self.shop, json: free)
                }
                reported = free
                due = .now + Self.heartbeat
            }
            try await Task.sleep(for: .seconds(1))
        }
    }
}
