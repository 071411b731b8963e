// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOHTTP1
internal import Synchronization

/// Shares expensive reports among the clients that poll them with `max_age`.
///
/// A round is a set of reports built from one snapshot of the fleet's state. It is reused for a
/// time proportional to its cost, so a small site is always current and a large fleet costs the
/// same for any number of clients. Use it only for responses that do not depend on the caller.
final class ResponseCache: Sendable {
    static let secondsMax = 60
    static let maxAge: Parameter = .query(
        "max_age",
        "Accept a response that was built up to this many seconds ago; see the header `Age`.",
        schema: .integer(in: 0...secondsMax))

    /// A round is reused for this multiple of its build time, if `max_age` allows.
    private static let reuseFactor = 200
    private static let entriesMax = 16

    private struct Entry {
        let began: Duration
        /// Nil while the response is being built.
        var cost: Duration?
        let response: Task<Response, any Error>
        let compressedBodies = CompressedBodies()
    }

    private struct Round {
        let began: Duration
        let fleet: FleetService
        var entries: [String: Entry] = [:]

        func isUsable(within limit: Duration, at now: Duration) -> Bool {
            let costs = entries.values.compactMap(\.cost)
            let reusePeriod =
                costs.count < entries.count ? limit : costs.reduce(.zero, +) * reuseFactor
            return now - began < min(limit, reusePeriod)
        }
    }

    private let round = Mutex<Round?>(nil)
    private let service: FleetService
    private let readers: any TaskExecutor
    private let clock: any NodeClock
    private var now: Duration { clock.uptime }

    init(fleet: FleetService, readers: any TaskExecutor, clock: any NodeClock) {
        self.clock = clock
        (service, self.readers) = (fleet, readers)
    }

    /// - Parameter build: Runs on the node's reader threads.
    func response(
        to call: Call,
        build: @escaping @Sendable (FleetService) async throws -> Response
    ) async throws -> Response {
        let maxAge = try call.integer(Self.maxAge.name, in: 0...Self.secondsMax, code: .badQuery)
        guard let seconds = maxAge else { return try await build(service) }
        let key = call.request.path + (call.site.map { "?" + $0 } ?? "")
        let (entry, began) = round.withLock { round in
            var current =
                round.flatMap { $0.isUsable(within: .seconds(seconds), at: now) ? $0 : nil }
                ?? Round(began: now, fleet: service.sharingOneSnapshot())
            let fleet = current.fleet
            let entry =
                current.entries[key]
                ?? Entry(
                    began: now,
                    response: Task(executorPreference: readers) { try await build(fleet) })
            if current.entries.count < Self.entriesMax { current.entries[key] = entry }
            round = current
            return (entry, current.began)
        }
        let result = await entry.response.result
        round.withLock { round in
            guard let stored = round?.entries[key], stored.response == entry.response else {
                return
            }
            if case .failure = result { return round = nil }
            round?.entries[key]?.cost = stored.cost ?? now - stored.began
        }
        var response = try result.get()
        response.compressedBodies = entry.compressedBodies
        response.headers[FieldName("Age")] = "\((now - began).components.seconds)"
        return response
    }
}

extension Route {
    /// A report that is the same for every caller, and takes `max_age`.
    static func polled(
        _ path: PathTemplate, summary: String, permission: Permission, placement: Placement,
        parameters: [Parameter] = [], responses: [ResponseDescription],
        build: @escaping @Sendable (Resources, Call) async throws -> Response
    ) -> Route {
        Route(
            .GET, path, summary: summary, permission: permission, placement: placement,
            disk: .respondsDespiteFailure, parameters: parameters + [ResponseCache.maxAge],
            responses: responses,
            handler: .task { api, call in
                try await api.reports.response(to: call) { fleet in
                    try await build(api.sharing(fleet), call)
                }
            })
    }
}
