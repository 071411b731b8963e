// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Decides whether a sink's dead letter is still valid when an operator replays it, by comparing it
/// with the mesh's current record. Dead letters of erased records were removed earlier.
package enum EventReplay: Sendable {
    case deliver([FeedEvent])
    /// Discard the dead letter, because later events have made it obsolete.
    case drop(String)
    /// Keep it without delivering it: it may be obsolete, but may also be the only copy.
    case keep(String)

    /// What the mesh holds under the event's key now.
    package enum Current: Sendable {
        case value(etag: String?)
        case nothing(hasRetention: Bool)
    }

    package init(_ event: FeedEvent, current: Current, nowMs: UInt64) {
        switch (event.type, current) {
        case (.reset, _), (.complete, _), (.expiry, _):
            self = .drop("its reset has ended")
        case (.erasure, .value):
            self = .drop("the key was written again after the erasure")
        case (.erasure, .nothing), (.retraction, _):
            self = .deliver([event])
        case (.change, .value(let etag)):
            self =
                event.isLogEntry || etag == event.etag
                ? .deliver([event]) : .drop("a later state has replaced it")
        case (.change, .nothing(let hasRetention)) where event.isLogEntry:
            self =
                hasRetention
                ? .deliver([event])
                : .keep("the mesh lacks this entry, which cannot have expired; it may be retracted")
        case (.change, .nothing) where event.deleted == true:
            self = .deliver([event])
        case (.change, .nothing):
            // The feed reported the TTL's expiry earlier, so the target needs that deletion again.
            self =
                event.hasExpired(at: nowMs)
                ? .deliver([event, event.expiration]) : .drop("the key has been deleted")
        }
    }
}

extension FeedEvent {
    fileprivate func hasExpired(at nowMs: UInt64) -> Bool {
        guard let expires, let now = Timestamp.rfc3339(nowMs) else { return false }
        // Both times are in UTC, but may differ in precision.
        return expires.prefix("2000-01-01T00:00:00".count) <= now
    }

    fileprivate var expiration: FeedEvent {
        var deletion = FeedEvent(
            type: .change, id: Fingerprint.of([id, "expired"]), scope: scope, namespace: namespace,
            site: site)
        (deletion.key, deletion.merge) = (key, merge)
        (deletion.deleted, deletion.removal) = (true, "expired")
        return deletion
    }
}
