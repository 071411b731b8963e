// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Estimates the queue on the way to a peer, and how much of it bulk data may accept.
struct QueueDelay {
    /// How long some data and its acknowledgement took. Each way includes the offset between the
    /// two clocks.
    struct Sample {
        let out: Duration
        let back: Duration
        let roundTrip: Duration

        /// Slower samples may have waited for a retransmission or a busy processor.
        func fastest(with other: Sample) -> Sample {
            Sample(
                out: min(out, other.out), back: min(back, other.back),
                roundTrip: min(roundTrip, other.roundTrip))
        }
    }

    private static let marginMin: Duration = .milliseconds(40)

    /// What `Sample.out` and `Sample.roundTrip` are without a queue.
    private var baseOut: Duration
    private var baseRoundTrip: Duration
    /// The queue that remained when this link had nothing in it.
    private var foreign: Duration = .zero
    private var correctedAt: Instant

    init(_ first: Sample, now: Instant) {
        baseOut = first.out
        baseRoundTrip = first.roundTrip
        correctedAt = now
    }

    /// The queue that this link may add. On a very long path, TCP needs more after each loss.
    var margin: Duration {
        max(Self.marginMin, baseRoundTrip / 4, baseRoundTrip - .milliseconds(500))
    }

    /// The queue that bulk data aims for.
    ///
    /// A short foreign queue may be another link's, and the two must not outbid each other. A long
    /// one belongs to a download that never yields, so backing off would only starve this link.
    var target: Duration { max(margin, foreign, (foreign - margin) * 2) }

    /// A shorter queue suggests that the line is not full.
    var spareBelow: Duration { (foreign + target) / 2 }

    /// The round trip that other traffic leaves to this link.
    var drainedRoundTrip: Duration { baseRoundTrip + foreign }

    /// Returns the queue that the fastest samples of a period have met.
    ///
    /// - Parameter isDrained: whether the period began with nothing in flight.
    mutating func measure(_ sample: Sample, isDrained: Bool, now: Instant) -> Duration {
        // If the way back seems faster than ever, the clocks have drifted, by at most 0.1 %.
        let gain: Duration = baseRoundTrip - baseOut - sample.back
        let drift: Duration = min(max(gain, .zero), now.since(correctedAt) / 1000)
        if gain > .zero { correctedAt = now }
        baseOut = min(sample.out, baseOut + drift)
        baseRoundTrip = max(min(baseRoundTrip, baseOut + sample.back), .zero)
        foreign = isDrained ? sample.out - baseOut : min(foreign, sample.out - baseOut)
        // With data in both directions, one queue swings between them, and `out` would miss it.
        return sample.roundTrip - sample.back - baseOut
    }
}
