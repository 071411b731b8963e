// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Limits the file chunks in flight on a link to about what the path holds without queueing.
///
/// Queued chunks delay all later messages on the link. The peer returns *credit* for the bytes that
/// it has processed. The limit is the credit received within one base (shortest measured) round
/// trip, plus a margin that lets the rate grow.
struct ChunkPacer {
    private static let margin: Int = 32 << 10
    private static let bytesMax: Int = 1 << 20
    /// The peer returns credit only after storing a chunk. A ping's round trip omits that time.
    private static let storeTime: Duration = .milliseconds(20)

    private let estimate: Duration
    private var baseRoundTrip: Duration?
    /// Oldest first. Peers batch their credit, so `creditsMax` entries cover `bytesMax`.
    private var credits: [(at: Instant, bytes: Int)] = []
    private static let creditsMax: Int = bytesMax / SyncSpecification.creditWithheldMax

    /// - Parameter roundTrip: is used until one has been measured.
    init(roundTrip: Duration) { estimate = roundTrip }

    /// Another chunk may be sent while fewer bytes of chunks than this are in flight.
    var limit: Int { min(credits.reduce(Self.margin) { $0 + $1.bytes }, Self.bytesMax) }

    mutating func measured(roundTrip: Duration) {
        baseRoundTrip = min(baseRoundTrip ?? roundTrip, roundTrip)
    }

    mutating func credited(_ byteCount: Int, now: Instant) {
        let horizon: Duration = (baseRoundTrip ?? estimate) + Self.storeTime
        credits.removeAll { now.since($0.at) > horizon }
        if credits.count == Self.creditsMax { credits.removeFirst() }
        credits.append((now, byteCount))
    }
}
