// SPDX-License-Identifier: Apache-2.0

internal import Logging
package import MeshAPI
internal import MeshContent
internal import MeshMembership
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Records and reports what a server did recently.
package struct ActivityService: Sendable {
    let log: ActivityLog
    let store: StoreReader
    let engine: EngineHandle
    let directory: String
    let logger: Logger
    let clock: any NodeClock

    package func history() -> HistoryView { HistoryView(samples: log.samples) }

    /// Operators see every event. Others see those about state that they may already read.
    package func events(as access: Access) -> EventsView {
        let events = log.events
        if access.operatorRight != nil { return EventsView(events: events) }
        let readable: [LogCode.Subsystem] =
            access.mayRead(ContentSpecification.namespace) ? [.links, .content] : [.links]
        return EventsView(
            events: events.filter { event in
                LogCode(rawValue: event.code).map { readable.contains($0.subsystem) } ?? false
            })
    }

    package func audit(_ request: String, by access: Access, from address: String?) {
        logger.log(
            .operatorAction, "\(request)",
            metadata: ["by": "\(access.owner)", "from": "\(address ?? "-")"])
    }

    func sample() async {
        let (snapshot, counts, disk) = (
            await engine.snapshot(), store.statistics.counts, ServerReport.Disk(at: directory)
        )
        var sample = HistoryView.Sample(
            timeMs: clock.wallMilliseconds, written: counts.written, received: counts.ingested)
        if snapshot.unsent != nil || store.fleetConfig.certificate.ticket.isCentral {
            let pending = Array((snapshot.unsent ?? [:]).values) + snapshot.missing.values
            sample.lagSeconds = (PendingRecords(sum: pending).seconds ?? 0).rounded()
        }
        (sample.diskFreeBytes, sample.diskTotalBytes) = (disk?.free, disk?.total)
        log.add(sample)
    }
}
