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
        "whoami", "session", "tokens", "openapi.json", "streams",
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

/// Applies the rate of each delegated token or invitation, and charges guests for each request.
struct DelegatedRate: Sendable {
    private let tokens: RateLimiter<String> = RateLimiter(
        perSecond: Delegation.Limits.standard.rate)
    private let guests: GuestAllowance = GuestAllowance()

    /// Counts a request.
    ///
    /// - Returns: the reason for a refusal, or nil.
    func refusal(of request: Request, by token: AppToken, at now: NIODeadline) -> String? {
        guard let limits = token.limits else { return nil }
        if let holder = Self.holder(of: token, in: request),
            !tokens.admits(holder, perSecond: limits.rate, at: now)
        {
            return "this token exceeded its \(limits.rate) requests per second"
        }
        return token.isGuest ? account(of: token, in: request).spend(points: 1, at: now) : nil
    }

    func account(of guest: AppToken, in request: Request) -> GuestAllowance.Account {
        guests.account(of: Self.holder(of: guest, in: request), at: request.peer.host)
    }

    /// All guests hold the same invitation, and one must not keep the others from using it.
    static func holder(of token: AppToken, in request: Request) -> String? {
        let owner: String = Access.token(token).owner
        guard token.isInvitation else { return owner }
        return request.path == TokenResource.delegationPath
            ? nil : "\(owner) \(request.peer.host ?? "")"
    }
}
