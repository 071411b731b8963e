// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Keeps the `SyncHistory` of every peer, and counts and logs each report as it closes.
struct SyncRecorder {
    let roundsMax: Int
    /// A history outlasts its link, which may heal a site and then give way to the gateway's.
    private(set) var histories: [NodeID: SyncHistory] = [:]

    /// A new link may replace one whose end is never reported, so call this for both events.
    mutating func linkChanged(_ link: Link, _ out: inout Output) {
        Self.publish(histories[link.node, default: SyncHistory()].linkEnded(), on: link, &out)
    }

    mutating func beginRound(
        on link: Link, answering opening: SyncMessage?, now: Instant, _ out: inout Output
    ) {
        let closed: SyncReport? = histories[link.node]?.beginRound(roundsMax: roundsMax, now: now)
        Self.publish(closed, on: link, &out)
        count(digestBytes: opening?.encoded.count ?? 0, on: link)
    }

    mutating func compared(
        _ result: SyncStepResult, isInSync: Bool, on link: Link, _ out: inout Output
    ) {
        if isInSync { out.count(.syncEqual) }
        Self.publish(histories[link.node]?.compared(result, isInSync: isInSync), on: link, &out)
    }

    mutating func count(digestBytes: Int, on link: Link) {
        histories[link.node]?.count(digestBytes: digestBytes)
    }

    mutating func sent(_ message: CommitsMessage, bytes: Int, on link: Link) {
        histories[link.node]?.count(message, .sent, records: Int(message.recordCount), bytes: bytes)
    }

    mutating func stored(_ request: IngestRequest, records: Int, from link: Link) {
        histories[link.node]?.count(
            request.message, .received, records: records, bytes: request.byteCount)
    }

    private static func publish(_ report: SyncReport?, on link: Link, _ out: inout Output) {
        guard let report else { return }
        out.count(.syncDigestBytes, UInt64(report.digestBytes))
        guard report.hasRepaired else { return }
        out.count(.syncRepaired)
        out.count(.syncRecordsSent, report.total.sent)
        out.count(.syncRecordsReceived, report.total.received)
        out.count(.syncRecordBytes, report.total.bytes)
        out.emit(.log(.repaired(with: link.certificate, report), link.id))
    }
}
