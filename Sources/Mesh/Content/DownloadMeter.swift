// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore

/// Measures the rate of one download, and finds out why it has stalled.
struct DownloadMeter {
    let manifest: Digest
    private(set) var bytesPerSecond = 0.0
    private(set) var stall: String?
    private var last: (at: Instant, bytes: UInt64)?

    init(_ manifest: Digest) { self.manifest = manifest }

    /// Takes a sample, at most once a second.
    mutating func sample(bytes: UInt64, _ exchange: ContentExchange, at now: Instant) {
        guard let previous = last else {
            last = (now, bytes)
            return
        }
        let elapsed = now.since(previous.at).seconds
        guard elapsed >= 1 else { return }
        last = (now, bytes)
        let received = bytes - min(bytes, previous.bytes)
        bytesPerSecond = (bytesPerSecond + Double(received) / elapsed) / 2
        guard received == 0 else {
            stall = nil
            return
        }
        let unavailable = exchange.unfound(manifest)
        guard let first = unavailable.first else { return }
        let example = "\(first)".prefix(16)
        stall =
            "incomplete: no connected server has \(unavailable.count) of the chunks (first: \(example)); check the link, or publish the files again"
    }
}
