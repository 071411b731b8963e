// SPDX-License-Identifier: Apache-2.0

import Logging
import Mesh
import MeshClient

/// The Swift examples of the manual. `EmbeddedNodeTests` runs them and compares them with the pages.
enum ManualExamples {
    struct Order: Codable, Equatable, Sendable {
        var item: String
        var cents: Int
    }

    static func configuration(
        directory: String, port: Int, seed: String, ticket: String
    ) throws -> MeshConfiguration {
        var configuration = MeshConfiguration(dataDirectory: directory)
        configuration.listenHost = "127.0.0.1"
        configuration.listenPort = port
        configuration.discovery = false
        configuration.seeds = [seed]
        if configuration.needsEnrolment { try configuration.join(ticket: ticket) }
        return configuration
    }

    static func run(_ configuration: MeshConfiguration) throws -> (MeshNode, Task<Void, any Error>)
    {
        let node = try MeshNode(configuration, logger: Logger(label: "shop"))
        let running = Task { try await node.run() }
        return (node, running)
    }

    static func write(to node: MeshNode) async throws -> MeshWriteResult {
        let result = try await node.records.batch(
            [
                .put(json: #"{"item":"soup","cents":450}"#, for: "2026/17", in: "orders"),
                .increment("soup", in: "sold", by: 1),
            ],
            options: MeshWriteOptions(
                acknowledgement: .site(2), wait: .seconds(10), idempotencyKey: "order-17"))
        if !result.acknowledgement.isReached { print("stored on this node only, so far") }
        return result
    }

    static func writeIfAbsent(to node: MeshNode) async throws {
        let tea = MeshWrite.put(json: #"{"item":"tea","cents":200}"#, for: "2026/17", in: "orders")
        do {
            try await node.records.write(tea.only(if: .absent))
        } catch {
            guard error.code == .preconditionFailed else { throw error }
            print("the order exists")
        }
    }

    static func read(from node: MeshNode) async throws -> (
        Order?, MeshRecordPage, QueryResult<Order>
    ) {
        let order = try await node.records.get("2026/17", in: "orders")?.decoded(as: Order.self)
        let page = try await node.records.list("orders", prefix: "2026/")
        let query = RecordQuery("orders", where: .greater("cents", 400))
        let large = try await node.queries.run(query, as: Order.self)
        return (order, page, large)
    }

    static func follow(_ node: MeshNode, cursor: inout String?, show: (MeshRecord) -> Void)
        async throws
    {
        for try await change in try await node.changes.feed(of: ["orders"], since: cursor) {
            switch change {
            case .record(let record): show(record)
            case .checkpoint(let next): cursor = next
            }
        }
    }

    static func useClient(url: String, token: String?) async throws -> [Order] {
        let site = try SiteClient([url], token: token)
        _ = try await site.write {
            try await $0.put("orders", "2026/18", json: Order(item: "stew", cents: 900))
        }
        var query = RecordQuery(
            "orders", where: .all([.greater("cents", 400), .not(.equal("item", "tea"))]),
            order: [.descending("cents")], limit: 1)
        var orders: [Order] = []
        repeat {
            let result = try await site.query(query, as: Order.self)
            orders += result.records.map(\.value)
            query.page = result.page
        } while query.page != nil
        return orders
    }

    static func runService(at site: SiteClient) async throws {
        try await site.consume("counter", "orders") { event in
            if !event.isRepeat { print("new order", event.record.key) }
            return [BatchWrite(op: "increment", namespace: "sold", key: "orders", by: 1)]
        }
    }
}
