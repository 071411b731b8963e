// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Adds expiry information to a record as *extensions*, which are optional tagged values.
///
/// An *automatic* record is one that no client asked for: the tombstone of an expired key, or an
/// unchanged part of a JSON object that is written again with a new lifetime. Such a record must
/// lose to a client's concurrent write, so it keeps the timestamp of the version that it replaces.
extension RecordContent {
    func with(_ lifetime: Lifetime?, isAutomatic: Bool = false) -> RecordContent {
        var content: RecordContent = self
        content.lifetime = kind == .put ? lifetime : nil
        content.isAutomatic = isAutomatic
        return content
    }

    /// The size of the extensions. The one that marks a record as automatic takes 3 bytes.
    var expiryByteCount: Int {
        (lifetime == nil ? 0 : Lifetime.fieldByteCount) + (isAutomatic ? 3 : 0)
    }

    /// Peers date a request by the records that carry its idempotency key. An automatic record's
    /// old timestamp would make the request look older than it is, so that record omits the key.
    ///
    /// A tombstone names no writer, because it outlives the value.
    func extensions(ofRequest request: Extensions) -> Extensions {
        var result: Extensions = kind == .delete ? request.removing(WriterName.tag) : request
        if isAutomatic {
            result = result.removing(
                RequestInfo.tag, RequestFingerprint.tag, RequestShape.tag, WriterName.tag
            ).setting(.automatic)
        }
        return lifetime.map { result.setting($0.field) } ?? result
    }

    /// The writer that an automatic copy of a field keeps, or nil for any other record.
    func preservedWriter(from live: @autoclosure () -> [RecordVersion]) -> WriterName? {
        guard isAutomatic, kind == .put else { return nil }
        let original: RecordVersion? = live().first {
            $0.record.part == field && $0.record.body == body
        }
        return original.flatMap { WriterName($0.record.extensions) }
    }

    /// The timestamp that an automatic record keeps, or nil for any other record. Older servers
    /// know nothing of expiry, but this timestamp makes them prefer a concurrent write too.
    func preservedStamp(from live: @autoclosure () -> [RecordVersion]) -> HybridTime? {
        guard isAutomatic else { return nil }
        let isWholeKey: Bool = field.isEmpty
        return live().filter { isWholeKey || $0.record.part == field }.map(\.record.stamp).max()
    }
}
