// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOCore
internal import NIOHTTP1

/// The routes and body sizes to which delegated tokens and invitations are confined.
extension Access {
    /// The resources under `/v1` that are open to them. A new one is closed until it is listed.
    private static let guestResources: Set<String> = [
        "records", "batch", "files", "query", "statements", "changes", "schemas", "namespaces",
        "whoami", "session", "tokens", "openapi.json",
    ]
    private static let delegatedResources: Set<String> = guestResources.union(["acknowledgements"])

    /// Checks that the client may use a route.
    func require(_ route: Route) throws {
        if limits != nil {
            let open: Set<String> = isGuest ? Self.guestResources : Self.delegatedResources
            // Counting a backlog is costly, and only connectors need it.
            guard open.contains(RouteTable.resource(of: route)),
                route.path.description != "/v1/changes/backlog"
            else {
                throw Problem.forbidden(
                    "\(route.title) is not open to this delegated token or invitation")
            }
        }
        try require(route.permission)
    }

    func bodyLimit(of route: Route) -> BodyLimit {
        let general: BodyLimit = route.body.limit
        guard var bytes = limits?.bodyBytes else { return general }
        // A low limit for writes must not prevent a query, or a feed from resuming.
        if !route.makesChanges { bytes = max(bytes, Delegation.Limits.standard.bodyBytes) }
        return BodyLimit(bytes: min(bytes, general.bytes), isStreamed: general.isStreamed)
    }
}

/// Applies the rate of each delegated token or invitation. An invitation yields any number of
/// tokens, so guests also share an allowance of points for each host, and one for the server.
struct DelegatedRate: Sendable {
    private static let pointsPerWrite: Int = 10
    private static let bytesPerPoint: Int = 256

    private let tokens: RateLimiter<String> = RateLimiter(
        perSecond: Delegation.Limits.standard.rate)
    private let hosts: RateLimiter<String> = RateLimiter(perSecond: 200)
    private let server: RateLimiter<String> = RateLimiter(perSecond: 1000)

    /// Counts a request. The narrowest allowance comes first, so that a client that exceeds it
    /// takes nothing from the others.
    ///
    /// - Returns: the reason for a refusal, or nil.
    func refusal(of request: Request, by token: AppToken, at now: NIODeadline) -> String? {
        guard let limits = token.limits else { return nil }
        let access: Access = .token(token)
        let host: String? = request.peer.host
        // All guests hold the same invitation, and one must not keep the others from using it.
        let holder: String = token.isInvitation ? "\(access.owner) \(host ?? "")" : access.owner
        let isExempt: Bool = token.isInvitation && request.path == TokenResource.delegationPath
        guard isExempt || tokens.admits(holder, perSecond: limits.rate, at: now) else {
            return "this token exceeded its \(limits.rate) requests per second"
        }
        guard token.isGuest else { return nil }
        let points: Int = Self.points(of: request, bodyBytesMax: limits.bodyBytes)
        // Loopback has no allowance of its own, because a proxy there speaks for all guests.
        if let host, !hosts.admits(host, cost: points, at: now) {
            return "the guests at this address exceeded their rate"
        }
        return server.admits(access.account, cost: points, at: now)
            ? nil : "the guests of this server exceeded their rate"
    }

    private static func points(of request: Request, bodyBytesMax: Int) -> Int {
        guard request.isWrite else { return 1 }
        let declared: Int = request.headers[.contentLength].flatMap { Int($0) } ?? 0
        let bytes: Int = request.headers.has(.transferEncoding) ? bodyBytesMax : declared
        return pointsPerWrite + min(max(bytes, 0), bodyBytesMax) / bytesPerPoint
    }
}
