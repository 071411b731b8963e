// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshHTTPServer
import NIOCore
import NIOHTTP1
import Testing

@testable import MeshHTTP

/// The OpenAPI document is generated from the route table. Client generators need it to be complete
/// and free of duplicate names.
@Suite struct `The OpenAPI document` {
    private func document() throws -> [String: Any] {
        let data = Data(OpenAPI.document.readableBytesView)
        return try JSONSerialization.jsonObject(with: data) as? [String: Any] ?? [:]
    }

    @Test func `lists every route with a summary and a success response`() throws {
        let paths = try #require(try document()["paths"] as? [String: [String: [String: Any]]])
        #expect(paths.values.reduce(0) { $0 + $1.count } == RouteTable.all.count)
        for (path, operations) in paths {
            for (method, operation) in operations {
                let name = "\(method) \(path)"
                #expect(operation["summary"] as? String != "", "\(name)")
                let responses = operation["responses"] as? [String: Any]
                #expect(responses?.keys.contains { $0.hasPrefix("2") } == true, "\(name)")
            }
        }
    }

    @Test func `describes every parameter that a route takes`() throws {
        let paths = try #require(try document()["paths"] as? [String: [String: [String: Any]]])
        for route in RouteTable.all {
            let path = route.path.description.replacing("*}", with: "}")
            let operation = paths[path]?[route.method.rawValue.lowercased()]
            let parameters = operation?["parameters"] as? [[String: Any]] ?? []
            let inQuery = parameters.filter { $0["in"] as? String == "query" }
            #expect(inQuery.compactMap { $0["name"] as? String } == route.queryNames, "\(path)")
        }
    }

    @Test func `gives every operation a unique ID`() throws {
        let paths = try #require(try document()["paths"] as? [String: [String: [String: Any]]])
        let names = paths.values.flatMap { $0.values.compactMap { $0["operationId"] as? String } }
        #expect(Set(names).count == RouteTable.all.count)
    }

    @Test func `lists the schemas that a route refers to, directly or not`() throws {
        let item: Schema = .named("Item", .anyText)
        let page: Schema = .named("Page", .list(item, "The items."))
        let routes: [Route] = [route("/a", returning: .lines(of: page, "One `Page` per line."))]
        let data: Data = try JSONEncoder().encode(try OpenAPI.describe(routes))
        let document = try JSONSerialization.jsonObject(with: data) as? [String: Any]
        let components = try #require(document?["components"] as? [String: [String: Any]])
        #expect(components["schemas"]?.keys.sorted() == ["Item", "Page", "Problem"])
    }

    @Test func `refuses two different schemas with one name`() {
        let routes: [Route] = [
            route("/a", returning: .named("Item", .anyText)),
            route("/b", returning: .named("Item", .anyObject)),
        ]
        #expect(throws: OpenAPI.NameConflict.self) { try OpenAPI.describe(routes) }
    }

    private func route(_ path: PathTemplate, returning schema: Schema) -> Route {
        Route(
            .GET, path, summary: "", permission: .anybody, placement: .local,
            responses: [.ok(schema)], handler: .inline { _, _ in .now(Response(status: .ok)) })
    }
}
