// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshBasics
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// The work that guests may cause. An invitation yields any number of tokens, so each guest has an
/// allowance, and also shares one with its host and one with all guests of the server.
///
/// The cost of a read is known only afterwards, so an allowance can be overdrawn. Requests are then
/// refused until it has recovered.
struct GuestAllowance: Sendable {
    /// The allowances from which one guest pays. Costs are in records read.
    struct Account: Sendable {
        fileprivate var shares: [(limiter: RateLimiter<String>, client: String, title: String)]

        /// Pays, unless an allowance is used up. A refused guest takes nothing from the others.
        ///
        /// - Returns: the reason for a refusal, or nil.
        func spend(points: Int, at now: NIODeadline) -> String? {
            for (limiter, client, title) in shares
            where limiter.charge(client, cost: 0, at: now) >= GuestAllowance.burst {
                return "\(title) exceeded the allowance for reading and writing records"
            }
            charge(records: points * GuestAllowance.recordsPerPoint, at: now)
            return nil
        }

        func charge(records: Int, at now: NIODeadline) {
            for share in shares { _ = share.limiter.charge(share.client, cost: records, at: now) }
        }

        /// How long a stream should pause. Streams leave half of each allowance to new requests.
        func delay(at now: NIODeadline) -> Duration {
            let debts: [Int64] = shares.map {
                $0.limiter.charge($0.client, cost: 0, at: now).nanoseconds
            }
            return .nanoseconds(max(0, (debts.max() ?? 0) - GuestAllowance.burst.nanoseconds / 2))
        }
    }

    /// An idle client may spend the points of this much time at once.
    private static let burst: TimeAmount = .seconds(5)
    private static let recordsPerPoint: Int = 32
    private static let pointsPerWrite: Int = 10
    private static let bytesPerPoint: Int = 256

    private let guests: RateLimiter<String> = RateLimiter(perSecond: 100 * recordsPerPoint)
    private let hosts: RateLimiter<String> = RateLimiter(perSecond: 200 * recordsPerPoint)
    private let server: RateLimiter<String> = RateLimiter(perSecond: 1000 * recordsPerPoint)

    /// - Parameters:
    ///   - holder: nil for a request that every guest makes with the same token.
    ///   - host: nil for loopback, where a proxy speaks for all guests.
    func account(of holder: String?, at host: String?) -> Account {
        var account = Account(shares: [])
        if let holder { account.shares.append((guests, holder, "this guest")) }
        if let host { account.shares.append((hosts, host, "the guests at this address")) }
        account.shares.append((server, "", "the guests of this server"))
        return account
    }

    /// The price of what a request writes. It is paid in advance, so that a burst cannot overdraw.
    static func points(toWrite request: Request, limit: BodyLimit, isLegacy: Bool) -> Int {
        // The handler explains a malformed batch.
        let batch =
            request.path == "/v1/batch"
            ? try? BatchReader.read(request.body, isLegacy: isLegacy) : nil
        let declared: Int? = request.headers[.contentLength].flatMap { Int($0) }
        let bytes: Int = limit.isStreamed ? declared ?? limit.bytes : request.body.count
        return pointsPerWrite * (batch?.writes.count ?? 1)
            + min(max(bytes, 0), limit.bytes) / bytesPerPoint
    }
}

/// Runs a guest's request under a `ReadMeter`, including the streamed body of its response.
struct MeteredRequest: Sendable {
    static let streamsPerGuest: Int = 16

    let meter: ReadMeter
    /// The guest's slot for an endless response.
    let slot: QuotaClaim

    func running(_ result: HandlerResult) throws -> HandlerResult {
        switch result {
        case .now(let response): return .now(try pacing(response))
        // Only writes reply by callback, and they have paid.
        case .callback: return result
        case .blocking(let next):
            return .blocking { try running(try ReadMeter.current.withValue(meter) { try next() }) }
        case .later(let make):
            return .later {
                try pacing(try await ReadMeter.current.withValue(meter) { try await make() })
            }
        }
    }

    private func pacing(_ response: Response) throws -> Response {
        guard case .stream(let produce) = response.body else { return response }
        guard !response.isEndless || slot.acquire(1) else {
            throw Problem(
                .tooManyFeeds,
                "a guest may follow changes on \(Self.streamsPerGuest) connections; close some")
        }
        var paced: Response = response
        paced.body = .stream { [meter, slot] writer in
            defer { slot.release() }
            try await ReadMeter.current.withValue(meter) {
                try await produce(writer.waiting(for: meter.pace))
            }
        }
        return paced
    }
}
