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
    fileprivate typealias Bill = (share: Share, points: Int, paid: Int)

    fileprivate struct Share: Sendable {
        let limiter: RateLimiter<String>
        var client: String
        let title: String
        var isCommon: Bool = true

        /// What a request costs in each allowance. A large one pays little into a common allowance,
        /// so that it stalls nobody, and its full price into one that only large requests need.
        func bills(points: Int, paid: Int) -> [Bill] {
            let small: Int = GuestAllowance.smallPointsMax
            guard isCommon, points > small else { return [(self, points, paid)] }
            var large: Share = self
            large.client = "large " + client
            return [(self, small, min(paid, small)), (large, points, paid > small ? paid : 0)]
        }

        /// Whether the allowance is used up, apart from what the request itself has paid.
        func isSpent(before paid: Int, at now: NIODeadline) -> Bool {
            let records: Int = paid * GuestPayer.recordsPerPoint
            let own: TimeAmount = .microseconds(Int64(records * 1_000_000 / limiter.perSecond))
            return debt(at: now) >= GuestAllowance.burst + own
        }

        /// Charges records, and returns the time until the allowance is full again.
        func debt(adding records: Int = 0, at now: NIODeadline) -> TimeAmount {
            limiter.charge(client, cost: records, at: now)
        }
    }

    /// The allowances from which one guest pays. Costs are in records read.
    struct Account: Sendable {
        fileprivate var shares: [Share]

        /// Pays, unless an allowance is used up. A refused guest takes nothing from the others.
        ///
        /// - Parameter paid: how many of the points the same request has spent already.
        /// - Returns: the reason for a refusal, or nil.
        func spend(points: Int, paid: Int = 0, at now: NIODeadline) -> String? {
            let bills: [Bill] = shares.flatMap { $0.bills(points: points, paid: paid) }
            for (share, _, own) in bills where share.isSpent(before: own, at: now) {
                return "\(share.title) exceeded the allowance for reading and writing records"
            }
            for (share, price, own) in bills {
                _ = share.debt(adding: (price - own) * GuestPayer.recordsPerPoint, at: now)
            }
            return nil
        }

        func charge(records: Int, at now: NIODeadline) {
            for share in shares { _ = share.debt(adding: records, at: now) }
        }

        /// How long a stream should pause. Streams leave half of each allowance to new requests.
        func delay(at now: NIODeadline) -> Duration {
            let debts: [Int64] = shares.map { $0.debt(at: now).nanoseconds }
            return .nanoseconds(max(0, (debts.max() ?? 0) - GuestAllowance.burst.nanoseconds / 2))
        }
    }

    /// An idle client may spend the points of this much time at once.
    private static let burst: TimeAmount = .seconds(5)
    private static let smallPointsMax: Int = 100
    private static let recordsPerPoint: Int = GuestPayer.recordsPerPoint

    private let guests: RateLimiter<String> = RateLimiter(perSecond: 100 * recordsPerPoint)
    private let hosts: RateLimiter<String> = RateLimiter(perSecond: 200 * recordsPerPoint)
    private let server: RateLimiter<String> = RateLimiter(perSecond: 1000 * recordsPerPoint)

    /// - Parameters:
    ///   - holder: nil for a request that every guest makes with the same token.
    ///   - host: nil for loopback, where a proxy speaks for all guests.
    func account(of holder: String?, at host: String?) -> Account {
        var shares: [Share] = []
        if let holder {
            shares.append(
                Share(limiter: guests, client: holder, title: "this guest", isCommon: false))
        }
        if let host {
            shares.append(Share(limiter: hosts, client: host, title: "the guests at this address"))
        }
        shares.append(Share(limiter: server, client: "", title: "the guests of this server"))
        return Account(shares: shares)
    }

    /// The price of the writes that a request shows. It is paid in advance, so that a burst cannot
    /// overdraw. `GuestPayer` adds the rest.
    static func points(toWrite request: Request, limit: BodyLimit) -> Int {
        // The handler explains a malformed batch.
        let batch = request.isBatch ? try? BatchReader.read(request.body) : nil
        let declared: Int? = request.headers[.contentLength].flatMap { Int($0) }
        let bytes: Int = limit.isStreamed ? declared ?? limit.bytes : request.body.count
        return GuestPayer.pointsPerWrite * (batch?.writes.count ?? 1)
            + min(max(bytes, 0), limit.bytes) / GuestPayer.bytesPerPoint
    }
}

extension Request {
    /// This includes a dry run, which the writer plans like any batch.
    var isBatch: Bool { path == "/v1/batch" || path == "/v1/batch/dry-run" }
}

/// Runs a guest's request under a `ReadMeter` and a `GuestPayer`. The meter also covers the
/// streamed body of the response.
struct MeteredRequest: Sendable {
    static let streamsPerGuest: Int = 16

    let meter: ReadMeter
    let payer: GuestPayer
    /// The guest's slot for an endless response.
    let slot: QuotaClaim

    func running(_ result: HandlerResult) throws -> HandlerResult {
        switch result {
        case .now(let response): return .now(try pacing(response))
        // Only writes reply by callback.
        case .callback(let start):
            return .callback { reply in GuestPayer.current.withValue(payer) { start(reply) } }
        case .blocking(let next):
            return .blocking { try running(try ReadMeter.current.withValue(meter) { try next() }) }
        case .later(let make):
            return .later {
                let response: Response = try await GuestPayer.current.withValue(payer) {
                    try await ReadMeter.current.withValue(meter) { try await make() }
                }
                return try pacing(response)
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
