// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Estimates the age of change feed positions that lie in the future.
///
/// A position is normally the time of the change, but positions never decrease. If the clock is set
/// back from the far future, positions stay ahead of the clock, perhaps for years. This type then
/// samples the feed's last position. A position is at least as old as any sample that includes it.
package struct FeedTimeline: Hashable, Sendable {
    private struct Sample: Hashable {
        let end: FeedPosition
        /// Milliseconds since 1970.
        let at: UInt64

        func age(at now: UInt64) -> Duration { .milliseconds(now - min(now, at)) }
    }

    /// The oldest first.
    private var samples: [Sample] = []

    /// Unreadable samples are dropped, so ages can only be underestimated.
    package init(decoding bytes: [UInt8]?) {
        var reader = WireReader(bytes ?? [])
        while let at = try? reader.u64(), let text = try? reader.short(),
            let end = FeedPosition(String(decoding: text, as: UTF8.self))
        {
            samples.append(Sample(end: end, at: at))
        }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        for sample in samples {
            writer.u64(sample.at)
            writer.short(sample.end.description.utf8)
        }
        return writer.bytes
    }

    /// Whether a position is too far in the future to tell when it was assigned.
    package static func isAhead(_ position: FeedPosition, of now: UInt64) -> Bool {
        position.earlier(by: .seconds(86_400)) > FeedPosition(at: now)
    }

    /// Samples the feed's end, at most once in `interval`, and keeps enough to measure `span`.
    package mutating func addSample(
        end: FeedPosition, at now: UInt64, interval: Duration, span: Duration
    ) {
        guard Self.isAhead(end, of: now) else { return samples.removeAll() }
        samples.removeAll { $0.at > now }
        if let last = samples.last, last.age(at: now) < interval { return }
        samples.append(Sample(end: end, at: now))
        while samples.count > 1, samples[1].age(at: now) >= span { samples.removeFirst() }
    }

    /// The time since the first sample that contains a position.
    package func age(of position: FeedPosition, at now: UInt64) -> Duration {
        samples.first { position <= $0.end }?.age(at: now) ?? .zero
    }

    /// The last position that is known to be at least `age` old.
    package func lastPosition(olderThan age: Duration, at now: UInt64) -> FeedPosition {
        samples.last { $0.age(at: now) >= age }?.end ?? .beginning
    }
}
