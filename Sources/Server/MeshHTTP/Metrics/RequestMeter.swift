// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// Counts what the API answered, and how soon.
final class RequestMeter: Sendable {
    /// Ends of the ranges into which times are sorted, in seconds.
    static let bounds = [0.001, 0.005, 0.025, 0.1, 0.5, 2.5]

    struct Counts {
        /// Answers by the first digit of their status, from 1 to 5.
        var classes = [UInt64](repeating: 0, count: 5)
        /// Answers by their time; the last place is for those beyond all bounds.
        var times = [UInt64](repeating: 0, count: bounds.count + 1)
        /// The sum of all times, in seconds.
        var seconds = 0.0
    }

    private let counts = Mutex(Counts())
    private let cacheHits = Atomic<UInt64>(0)

    /// What was counted since the start.
    var metrics: [Metric] {
        let counts = counts.withLock { $0 }
        let classes = counts.classes.enumerated().map {
            Metric.Sample($1, ("class", "\($0 + 1)xx"))
        }
        var (times, total) = ([Metric.Sample](), UInt64(0))
        for (count, bound) in zip(counts.times, Self.bounds.map(\.description) + ["+Inf"]) {
            total &+= count
            times.append(.init(total, ("le", bound), suffix: "_bucket"))
        }
        times += [.init(counts.seconds, suffix: "_sum"), .init(total, suffix: "_count")]
        return [
            Metric("http_requests_total", .counter, help: "Responses by status.", samples: classes),
            Metric(
                "http_request_seconds", .histogram,
                help: "Seconds from a request's head to the start of its response.", samples: times),
            Metric(
                "http_cache_hits_total", .counter, help: "Responses repeated from memory.",
                samples: [.init(cacheHits.load(ordering: .relaxed))]),
        ]
    }

    func noteCacheHit() { cacheHits.wrappingAdd(1, ordering: .relaxed) }

    /// An answer begins now to a request whose head came at a moment.
    func note(_ status: HTTPResponseStatus, since head: NIODeadline) {
        let (status, seconds) = (Int(status.code), Double((.now() - head).nanoseconds) / 1e9)
        let place = Self.bounds.firstIndex { seconds <= $0 } ?? Self.bounds.count
        counts.withLock { counts in
            if (100..<600).contains(status) { counts.classes[status / 100 - 1] &+= 1 }
            counts.times[place] &+= 1
            counts.seconds += seconds
        }
    }
}
