// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshBasics
internal import MeshCore
internal import MeshHTTPServer
internal import MeshReplication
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
    private let guestStreams: Quota
    private let exemptsLoopback: Bool
    private let clock: any NodeClock
    private let onRefusal: @Sendable () -> Void
    private var now: NIODeadline { .uptimeNanoseconds(UInt64(clock.now.nanoseconds)) }

    /// - Parameter setting: see `APIConfiguration.requestsPerSecond`.
    init(setting: Int?, clock: any NodeClock, onRefusal: @escaping @Sendable () -> Void) {
        let perSecond = setting ?? Self.defaultPerSecond
        limiter = perSecond > 0 ? RateLimiter(perSecond: perSecond) : nil
        guestStreams = Quota(
            total: .max, share: MeteredRequest.streamsPerGuest, onRefusal: onRefusal)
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
            throw refusal(reason)
        }
        guard let limiter, request.path != "/livez", request.path != "/readyz" else { return }
        if admits(request.peer, as: access) { return }
        throw refusal("this client exceeded \(limiter.perSecond) requests per second (http.rate)")
    }

    /// Charges a guest for the records that a request writes, and returns the meter for those that
    /// it reads. Returns nil for other clients.
    func meter(_ call: Call, limit: BodyLimit) throws -> MeteredRequest? {
        guard case .token(let token) = call.access, token.isGuest else { return nil }
        let account: GuestAllowance.Account = delegated.account(of: token, in: call.request)
        let isWrite: Bool = call.request.isWrite || call.request.isBatch
        let advance: Int = isWrite ? GuestAllowance.points(toWrite: call.request, limit: limit) : 0
        if isWrite, let reason = account.spend(points: advance, at: now) { throw refusal(reason) }
        let payer = GuestPayer(
            spend: { (points: Int, paid: Int) -> Bool in
                let reason: String? = account.spend(
                    points: advance + points, paid: advance + paid, at: self.now)
                if reason != nil { self.onRefusal() }
                return reason == nil
            },
            charge: { account.charge(records: $0 * GuestPayer.recordsPerPoint, at: self.now) })
        let meter = ReadMeter(
            charge: { account.charge(records: $0, at: self.now) },
            pace: {
                let delay: Duration = account.delay(at: self.now)
                if delay > .zero { try? await self.clock.sleep(for: delay) }
            })
        let holder: String = DelegatedRate.holder(of: token, in: call.request) ?? ""
        return MeteredRequest(
            meter: meter, payer: payer, slot: QuotaClaim(on: guestStreams, for: holder))
    }

    private func refusal(_ reason: String) -> Problem {
        onRefusal()
        return Problem(.rateLimited, "\(reason); try again")
    }
}
