// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshHTTPServer
import NIOHTTP1
import Testing

@testable import MeshHTTP

/// Checks invariants of the whole route table, so that a new route cannot break them unnoticed. A
/// route's placement says which shard of the centre serves it; each shard owns some of the sites.
@Suite struct `The routes` {
    /// Expands a template's multi-segment variable to 1 to 8 segments. Nil stands for any segment.
    private func patterns(of template: PathTemplate) -> [[String?]] {
        (1...8).map { restLength in
            template.segments.flatMap { segment -> [String?] in
                switch segment {
                case .literal(let text): [text]
                case .variable: [nil]
                case .rest: Array(repeating: nil, count: restLength)
                }
            }
        }
    }

    private func overlap(_ first: PathTemplate, _ second: PathTemplate) -> Bool {
        patterns(of: first).contains { pattern in
            patterns(of: second).contains { other in
                pattern.count == other.count
                    && zip(pattern, other).allSatisfy { $0 == nil || $1 == nil || $0 == $1 }
            }
        }
    }

    @Test func `never match the same request, so their order does not matter`() {
        #expect(overlap("/a/\(rest: .key)", "/a/b/\(.name)"))
        for (index, route) in RouteTable.all.enumerated() {
            for other in RouteTable.all[..<index] where other.method == route.method {
                #expect(!overlap(route.path, other.path), "\(route.path) and \(other.path)")
            }
        }
    }

    @Test func `can be forwarded to another shard if a request can name a site`() {
        for route in RouteTable.all
        where route.queryNames.contains("site") || route.traits.contains(.siteInBody) {
            #expect(!route.placement.isLocal, "\(route.path)")
        }
    }

    @Test func `default to the placement that marks a response of one shard as partial`() {
        let route = Route(
            .GET, "/a", summary: "", permission: .anybody, responses: [],
            handler: .inline { _, _ in .now(Response(status: .ok)) })
        let isPartial: Bool = if case .partial = route.placement { true } else { false }
        #expect(isPartial)
    }

    @Test func `declare every parameter that the parser of queries knows`() throws {
        let list: Route = try #require(QueryResource.routes.first { $0.method == .GET })
        #expect(list.queryNames == QueryResource.listParameters + QueryResource.parameters)
    }

    @Test func `need no token only for probes, pairing, the site's servers and the browser client`()
    {
        let open: [String] = RouteTable.all.filter { $0.permission == .anybody }
            .map(\.path.description)
        #expect(open.sorted() == ["/client.js", "/livez", "/readyz", "/v1/pair", "/v1/servers"])
        #expect(RouteTable.monitoringPaths == ["/livez", "/metrics", "/readyz"])
    }
}

@Suite struct `A path template` {
    let template: PathTemplate = "/v1/\(.namespace)/\(rest: .key)/increment"

    @Test func `shows its variables by name`() {
        #expect(template.description == "/v1/{namespace}/{key}/increment")
    }

    @Test func `decodes a variable, but not the rest of the path`() throws {
        let path: [String] = PathTemplate.split("/v1/a%20b/c%2Fd/e/increment")
        #expect(try template.values(in: path) == ["a b", "c%2Fd/e"])
    }

    @Test(arguments: ["/v1/a/increment", "/v1/a/b", "/v2/a/b/increment", "/v1/a/b/increment/"])
    func `does not match another path`(path: String) throws {
        #expect(try template.values(in: PathTemplate.split(path)) == nil)
    }

    @Test func `refuses a malformed escape`() {
        let path: [String] = PathTemplate.split("/v1/%zz/b/increment")
        #expect(throws: Problem.self) { try template.values(in: path) }
    }
}
