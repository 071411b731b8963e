// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// Collects the Prometheus metrics of response status and latency.
final class RequestMeter: Sendable {
    /// The upper bounds of the latency histogram's buckets, in seconds.
    static let bounds = [0.001, 0.005, 0.025, 0.1, 0.5, 2.5]

    struct Counts {
        /// Responses by status class, from 1xx to 5xx.
        var classes = [UInt64](repeating: 0, count: 5)
        /// Responses by latency. The last bucket has no upper bound.
        var buckets = [UInt64](repeating: 0, count: bounds.count + 1)
        var totalSeconds = 0.0
    }

    private let counts = Mutex(Counts())
    private let cacheHits = Atomic<UInt64>(0)

    var metrics: [Metric] {
        let counts = counts.withLock { $0 }
        let classes = counts.classes.enumerated().map {
            Metric.Sample($1, ("class", "\($0 + 1)xx"))
        }
        var (times, total) = ([Metric.Sample](), UInt64(0))
        for (count, bound) in zip(counts.buckets, Self.bounds.map(\.description) + ["+Inf"]) {
            total &+= count
            times.append(.init(total, ("le", bound), suffix: "_bucket"))
        }
        times += [.init(counts.totalSeconds, suffix: "_sum"), .init(total, suffix: "_count")]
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

    func record(_ status: HTTPResponseStatus, since start: NIODeadline) {
        let (status, seconds) = (Int(status.code), Double((.now() - start).nanoseconds) / 1e9)
        let bucket = Self.bounds.firstIndex { seconds <= $0 } ?? Self.bounds.count
        counts.withLock { counts in
            if (100..<600).contains(status) { counts.classes[status / 100 - 1] &+= 1 }
            counts.buckets[bucket] &+= 1
            counts.totalSeconds += seconds
        }
    }
}
