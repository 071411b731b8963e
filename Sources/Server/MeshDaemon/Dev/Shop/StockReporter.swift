// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient

/// Copies an example shop's private stock counters into one record that other shops can read.
///
/// It also writes when nothing has changed, so the record's age shows how current the figures are.
struct StockReporter {
    private struct Counter: Decodable {
        let value: Int64
    }

    private static let heartbeat: Duration = .seconds(5)

    let shop: String
    let servers: [NodeClient]

    func run() async throws {
        var reported: [String: Int64] = [:]
        var due: ContinuousClock.Instant = .now
        while true {
            for server in servers {
                do {
                    let stock: [String: Int64] = try await Self.stock(at: server)
                    if !stock.isEmpty, stock != reported || due <= .now {
                        _ = try await server.put("availability", shop, json: stock)
                        (reported, due) = (stock, .now + Self.heartbeat)
                    }
                    break
                } catch {
                    // The next server takes over. If none does, kiosks show the record's age.
                }
            }
            try await Task.sleep(for: .seconds(1))
        }
    }

    private static func stock(at server: NodeClient) async throws -> [String: Int64] {
        var stock: [String: Int64] = [:]
        var next: String?
        repeat {
            let page: RecordsView = try await server.list("stock", after: next)
            for record in page.records {
                let json = Data((record.text ?? "").utf8)
                stock[record.key] = try JSONDecoder().decode(Counter.self, from: json).value
            }
            next = page.next
        } while next != nil
        return stock
    }
}
