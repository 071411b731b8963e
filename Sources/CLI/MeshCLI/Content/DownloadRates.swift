// SPDX-License-Identifier: Apache-2.0

/// Estimates other servers' download rates from successive reports, which carry only a byte count.
///
/// It times the changes that it observes, so the servers' clocks do not matter.
struct DownloadRates {
    private struct Sample {
        let bytes: UInt64
        /// When the count changed to this value; nil for the first, whose age is unknown.
        var changed: Duration?
        var rate: Double?
    }

    /// A server that is making progress reports every five seconds.
    private static let silenceMax: Duration = .seconds(15)

    private var samples: [String: Sample] = [:]

    /// Records the bytes that each download has, and forgets the downloads that are not listed.
    mutating func observe(_ downloads: [String: UInt64], at now: Duration) {
        samples = samples.filter { downloads[$0.key] != nil }
        for (name, bytes) in downloads {
            guard let last = samples[name], bytes >= last.bytes else {
                samples[name] = Sample(bytes: bytes)
                continue
            }
            if bytes > last.bytes {
                let rate: Double? = last.changed.map { changed in
                    let latest = Double(bytes - last.bytes) / ((now - changed) / .seconds(1))
                    return (latest + (last.rate ?? latest)) / 2
                }
                samples[name] = Sample(bytes: bytes, changed: now, rate: rate)
            } else if let changed = last.changed, now - changed > Self.silenceMax {
                samples[name]?.rate = nil
            }
        }
    }

    /// The bytes per second; nil until the count has changed twice, and while it stands still.
    func rate(of download: String) -> Double? { samples[download]?.rate }
}
