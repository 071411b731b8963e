// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import NIOCore

/// Applies the rate limit `http.rate` to each pair of host and token (or absence of a token), so a
/// faulty terminal does not slow down others that have the same token.
struct RequestRate: Sendable {
    private struct Client: Hashable {
        let host: String?
        let account: String
    }

    private static let defaultPerSecond = 10_000

    private let limiter: RateLimiter<Client>?
    private let delegated: DelegatedRate = DelegatedRate()
    private let exemptsLoopback: Bool
    private let clock: any NodeClock
    private let onRefusal: @Sendable () -> Void
    private var now: NIODeadline { .uptimeNanoseconds(UInt64(clock.now.nanoseconds)) }

    /// - Parameter setting: see `APIConfiguration.requestsPerSecond`.
    init(setting: Int?, clock: any NodeClock, onRefusal: @escaping @Sendable () -> Void) {
        let perSecond = setting ?? Self.defaultPerSecond
        limiter = perSecond > 0 ? RateLimiter(perSecond: perSecond) : nil
        exemptsLoopback = setting == nil
        self.clock = clock
        self.onRefusal = onRefusal
    }

    func admits(_ peer: Peer, as access: Access) -> Bool {
        guard let limiter, peer.host != nil || !exemptsLoopback else { return true }
        return limiter.admits(Client(host: peer.host, account: access.account), at: now)
    }

    /// Counts a request. Probes are exempt, so that load is never taken for a failed server.
    func count(_ request: Request, of access: Access) throws {
        if case .token(let token) = access,
            let reason = delegated.refusal(of: request, by: token, at: now)
        {
            onRefusal()
            throw Problem(.rateLimited, "\(reason); try again")
        }
        guard let limiter, request.path != "/livez", request.path != "/readyz" else { return }
        if admits(request.peer, as: access) { return }
        onRefusal()
        throw Problem(
            .rateLimited,
            "this client exceeded \(limiter.perSecond) requests per second (http.rate); try again")
    }
}
