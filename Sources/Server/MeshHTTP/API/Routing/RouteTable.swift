// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshHTTPServer
internal import NIOHTTP1

/// Finds the route of a request. `APIHandler` serves the files under `/content/` and `/ui` itself.
enum RouteTable {
    struct Match: Sendable {
        let route: Route
        let pathValues: [String]
    }

    /// No request matches two routes; a test checks that.
    static let all: [Route] = Resources.routes.flatMap { $0 }

    private static let byPrefix: [String: [Route]] = Dictionary(grouping: all, by: resource)

    /// The first segment of a route's path after `/v1`.
    static func resource(of route: Route) -> String {
        prefix(of: PathTemplate.split(route.path.description))
    }

    private static func prefix(of path: [String]) -> String {
        path.first == "v1" && path.count > 1 ? path[1] : path.first ?? ""
    }

    /// - Throws: a problem, or `MethodRefused`.
    static func match(_ request: Request) throws -> Match {
        let path: [String] = PathTemplate.split(request.path)
        let candidates: [Route] = byPrefix[prefix(of: path)] ?? []
        let method: HTTPMethod = request.method == .HEAD ? .GET : request.method
        for route in candidates where route.method == method {
            guard let values = try route.path.values(in: path) else { continue }
            try route.check(request)
            return Match(route: route, pathValues: values)
        }
        var allowed: [HTTPMethod] = []
        for route in candidates where try route.path.values(in: path) != nil {
            allowed += route.method == .GET ? [.GET, .HEAD] : [route.method]
        }
        guard allowed.isEmpty else {
            throw MethodRefused(
                path: request.path, method: request.method, allowed: allowed + [.OPTIONS])
        }
        throw Problem.notFound(
            "there is nothing at \(request.path); /v1/openapi.json lists the routes")
    }

    private static let publicRoutes: [String: [Route]] = Dictionary(
        grouping: all.filter { $0.permission == .anybody }, by: \.path.description)
    static let monitoringPaths: Set<String> = Set(
        all.filter { $0.traits.contains(.monitoring) }.map(\.path.description))

    /// Whether a request needs no token, wherever it comes from.
    static func isPublic(_ request: Request) -> Bool {
        let method: HTTPMethod = request.method == .HEAD ? .GET : request.method
        return publicRoutes[request.path]?.contains { $0.method == method } ?? false
    }
}

/// The path exists, but not for this method (RFC 9110, §15.5.6).
struct MethodRefused: Error {
    let path: String
    let method: HTTPMethod
    let allowed: [HTTPMethod]

    var allow: String { Set(allowed.map(\.rawValue)).sorted().joined(separator: ", ") }

    var problem: Problem {
        Problem(.methodRefused, "\(path) allows \(allow), not \(method.rawValue)")
    }
}
