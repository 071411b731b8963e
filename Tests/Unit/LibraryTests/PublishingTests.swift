// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshCLI

@Suite struct `The progress of a transfer` {
    @Test func `shows an unknown rate as unknown`() {
        let known: String = ProgressBar.summary(1 << 20, of: 4 << 20, rate: 65_536)
        #expect(known == "1.0 MiB of 4.0 MiB (25%), 64.0 KiB/s, 48s left")
        for rate in [nil, 0, Double.nan] {
            let unknown: String = ProgressBar.summary(0, of: 0, rate: rate)
            #expect(unknown == "0 B of 0 B (0%), rate and time left unknown")
        }
    }

    @Test func `has a rate at another server only while its reports advance`() {
        var rates = DownloadRates()
        func rate(_ bytes: UInt64, at seconds: Int) -> Double? {
            rates.observe(["shop": bytes], at: .seconds(seconds))
            return rates.rate(of: "shop")
        }
        #expect(rate(0, at: 0) == nil)
        #expect(rate(9000, at: 2) == nil)
        #expect(rate(9600, at: 8) == 100)
        #expect(rate(9600, at: 10) == 100)
        #expect(rate(10_400, at: 12) == 150)
        #expect(rate(10_400, at: 28) == nil)
        #expect(rate(100, at: 30) == nil)
    }
}

@Suite struct `The cache of a published directory` {
    @Test func `trusts a change time only once its clock tick has passed`() {
        #expect(!ChunkCache.isSettled(changed: 100.5, now: 100.55))
        #expect(ChunkCache.isSettled(changed: 100.5, now: 100.75))
        #expect(!ChunkCache.isSettled(changed: 100, now: 102))
        #expect(ChunkCache.isSettled(changed: 100, now: 102.5))
        #expect(!ChunkCache.isSettled(changed: 3700.5, now: 100))
    }
}
