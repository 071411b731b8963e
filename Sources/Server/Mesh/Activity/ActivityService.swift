// SPDX-License-Identifier: Apache-2.0

internal import Logging
package import MeshAPI
internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshRules
internal import MeshStore
internal import MeshTrust

extension MeshNode {
    /// The last hour's measurements, and recent events.
    package var activity: ActivityService { ActivityService(node: self) }
}

/// Records and reports what a server did recently.
package struct ActivityService: Sendable {
    let node: MeshNode

    package func history() -> HistoryView { HistoryView(samples: node.activityLog.samples) }

    /// Operators see every event. Others see those about state that they may already read.
    package func events(as access: Access) -> EventsView {
        let events = node.activityLog.events
        if access.operatorRight != nil { return EventsView(events: events) }
        let readable: [LogCode.Part] =
            access.mayRead(ContentSpecification.namespace) ? [.links, .content] : [.links]
        return EventsView(
            events: events.filter { event in
                LogCode(rawValue: event.code).map { readable.contains($0.part) } ?? false
            })
    }

    /// Logs a request that changed something, with the name of its token.
    package func audit(_ request: String, by access: Access, from address: String?) {
        node.logger.log(
            .operatorAction, "\(request)",
            metadata: ["by": "\(access.owner)", "from": "\(address ?? "-")"])
    }

    /// Adds the current values to the history.
    func sample() async {
        let (snapshot, counts, disk) = (
            await node.snapshot(), node.store.statistics.counts, node.disk
        )
        var sample = HistoryView.Sample(
            timeMs: ActivityLog.nowMilliseconds, written: counts.written, received: counts.ingested)
        if snapshot.unsent != nil || node.certificate.ticket.isCentral {
            let pending = Array((snapshot.unsent ?? [:]).values) + snapshot.missing.values
            sample.lagSeconds = (PendingRecords(sum: pending).seconds ?? 0).rounded()
        }
        (sample.diskFreeBytes, sample.diskTotalBytes) = (disk?.free, disk?.total)
        node.activityLog.add(sample)
    }
}
