// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOHTTP1
internal import Synchronization

/// Shares an expensive report among the clients that poll it with `max_age`.
///
/// A response is reused only for as long as its cost justifies, so a small site is always current
/// and a large fleet costs the same for any number of clients. Use it only for responses that do
/// not depend on the caller.
final class ResponseCache: Sendable {
    static let parameter = "max_age"
    static let secondsMax = 60

    /// Building one report takes at most this fraction of the time, if `max_age` allows.
    private static let dutyCycle = 200
    private static let entriesMax = 16

    private struct Entry {
        let began = ContinuousClock.now
        /// Nil while the response is being built.
        var cost: Duration?
        let response: Task<Response, any Error>

        var age: Duration { .now - began }

        func isUsable(within limit: Duration) -> Bool {
            age < min(limit, cost.map { $0 * ResponseCache.dutyCycle } ?? limit)
        }
    }

    private let entries = Mutex<[String: Entry]>([:])

    /// - Parameter executor: where `build` runs.
    func response(
        to call: Call, on executor: any TaskExecutor,
        build: @escaping @Sendable () async throws -> Response
    ) async throws -> Response {
        guard let text = call.request.parameter(Self.parameter) else { return try await build() }
        guard let seconds = Int(text), (0...Self.secondsMax).contains(seconds) else {
            throw Problem(.badQuery, "max_age must be 0 to \(Self.secondsMax), not '\(text)'")
        }
        let key = call.request.path + (call.site.map { "?" + $0 } ?? "")
        let entry = entries.withLock { entries in
            if let entry = entries[key], entry.isUsable(within: .seconds(seconds)) { return entry }
            if entries[key] == nil, entries.count >= Self.entriesMax,
                let oldest = entries.min(by: { $0.value.began < $1.value.began })
            {
                entries[oldest.key] = nil
            }
            let entry = Entry(response: Task(executorPreference: executor) { try await build() })
            entries[key] = entry
            return entry
        }
        let result = await entry.response.result
        entries.withLock { entries in
            guard let stored = entries[key], stored.response == entry.response else { return }
            if case .failure = result { return entries[key] = nil }
            entries[key]?.cost = stored.cost ?? stored.age
        }
        var response = try result.get()
        response.headers[FieldName("Age")] = "\(entry.age.components.seconds)"
        return response
    }
}

extension Route {
    /// A report that is the same for every caller, and takes `max_age`.
    static func polled(
        _ template: String, query parameters: [String] = [], for need: Need,
        build: @escaping @Sendable (Resources, Call) async throws -> Response
    ) -> Route {
        .later(.GET, template, query: parameters + [ResponseCache.parameter], for: need) {
            api, call in
            try await api.reports.response(to: call, on: api.node.readers) {
                try await build(api, call)
            }
        }
    }
}
