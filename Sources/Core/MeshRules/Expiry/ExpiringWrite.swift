// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// What expiry adds to a record.
extension PartialWrite {
    func with(_ lifetime: Lifetime?, isAutomatic: Bool = false) -> PartialWrite {
        var write: PartialWrite = self
        write.lifetime = kind == .put ? lifetime : nil
        write.isAutomatic = isAutomatic
        return write
    }

    var expiryByteCount: Int {
        (lifetime == nil ? 0 : Lifetime.fieldByteCount) + (isAutomatic ? 3 : 0)
    }

    /// An automatic record does not name its request, which peers would date by its old timestamp.
    func extensions(ofRequest request: Extensions) -> Extensions {
        var all: Extensions = request
        if isAutomatic {
            let naming: [UInt8] = [RequestName.tag, RequestFingerprint.tag]
            all = Extensions(all.fields.filter { !naming.contains($0.tag) }).setting(.automatic)
        }
        return lifetime.map { all.setting($0.field) } ?? all
    }

    /// An automatic record keeps the timestamp of what it replaces, so that every release shows a
    /// concurrent write in its place. Any other record returns nil.
    func inheritedStamp(from live: @autoclosure () -> [HeldVersion]) -> HybridTime? {
        guard isAutomatic else { return nil }
        return live().filter { part.isEmpty || $0.record.part == part }.map(\.record.stamp).max()
    }
}
