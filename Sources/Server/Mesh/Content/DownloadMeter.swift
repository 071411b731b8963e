// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore

/// Measures the rate of one download, and finds out why it has stalled.
struct DownloadMeter {
    let manifest: Digest
    private(set) var bytesPerSecond = 0.0
    private(set) var stall: String?
    private var last: (at: Instant, bytes: UInt64)?
    /// The bytes as of the last sample, including those of the manifest.
    private var arrivedBytes: UInt64 = 0
    /// When bytes last arrived, or the download began.
    private var advancedAt: Instant?

    init(_ manifest: Digest) { self.manifest = manifest }

    /// Takes a sample, at most once a second.
    mutating func sample(bytes: UInt64, _ exchange: ContentExchange, at now: Instant) {
        guard let previous = last else {
            last = (now, bytes)
            advancedAt = now
            return
        }
        let elapsed = now.since(previous.at).seconds
        guard elapsed >= 1 else { return }
        last = (now, bytes)
        let received = bytes - min(bytes, previous.bytes)
        bytesPerSecond = (bytesPerSecond + Double(received) / elapsed) / 2
        let arrivedBefore: UInt64 = arrivedBytes
        arrivedBytes = exchange.downloads[manifest] ?? 0
        guard received == 0, arrivedBytes <= arrivedBefore else {
            (stall, advancedAt) = (nil, now)
            return
        }
        let obstacle = DownloadObstacle(manifest, in: exchange)
        // Each change of the reason writes a status record, so a short pause is not reported.
        let isPause: Bool = obstacle == .unanswered || obstacle == .awaitingGateway
        let threshold: Duration = isPause ? .seconds(30) : .seconds(2)
        stall = now.since(advancedAt ?? now) >= threshold ? obstacle.description : nil
    }
}
