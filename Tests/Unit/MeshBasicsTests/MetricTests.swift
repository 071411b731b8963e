// SPDX-License-Identifier: Apache-2.0

import MeshBasics
import Testing

/// Checks the Prometheus text format with a 64-bit counter that a `Double` would round, and labels
/// with a backslash, a newline, and a quote followed by a combining accent.
@Test func `a metric has exact values and escaped labels`() {
    let samples: [Metric.Sample] = [
        .init(UInt64.max, suffix: "_count"), .init(0.5, ("a", "\\\n"), ("b", "\"\u{301}")),
    ]
    let expected: String = #"""
        # HELP p_time Help.
        # TYPE p_time histogram
        p_time_count 18446744073709551615
        p_time{a="\\\n",b="\"\#u{301}"} 0.5

        """#
    let metric = Metric("time", .histogram, help: "Help.", samples: samples)
    #expect(metric.text(prefix: "p_") == expected)
}
