// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Adds expiry information to a write, as *extensions*: optional tagged values in the record, each
/// an `Extensions.Field`. If a JSON object is merged member by member, each member has its own
/// record, and `field` is the member's name. An empty `field` stands for the whole key.
///
/// An *automatic* record is one that no client asked for: the tombstone of an expired key, or an
/// unchanged member that is written again with a new lifetime.
extension RecordContent {
    func with(_ lifetime: Lifetime?, isAutomatic: Bool = false) -> RecordContent {
        var write: RecordContent = self
        write.lifetime = kind == .put ? lifetime : nil
        write.isAutomatic = isAutomatic
        return write
    }

    /// The size of the extensions. `automatic` has no content, only 3 bytes of tag and length.
    var expiryByteCount: Int {
        (lifetime == nil ? 0 : Lifetime.fieldByteCount) + (isAutomatic ? 3 : 0)
    }

    /// An automatic record omits the request's idempotency key. The record keeps an older version's
    /// timestamp, which peers would mistake for the time of the request.
    func extensions(ofRequest request: Extensions) -> Extensions {
        var all: Extensions = request
        if isAutomatic {
            let requestTags: [UInt8] = [RequestInfo.tag, RequestFingerprint.tag]
            all = Extensions(all.fields.filter { !requestTags.contains($0.tag) }).setting(
                .automatic)
        }
        return lifetime.map { all.setting($0.field) } ?? all
    }

    /// An automatic record keeps the timestamp of the version that it replaces, so a concurrent
    /// write wins even on older servers that know nothing of expiry. Returns nil for other records.
    func preservedStamp(from live: @autoclosure () -> [RecordVersion]) -> HybridTime? {
        guard isAutomatic else { return nil }
        return live().filter { field.isEmpty || $0.record.part == field }.map(\.record.stamp).max()
    }
}
