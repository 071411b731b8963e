// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
package import MeshRules

/// A stored record that matches its hash, and is not decoded yet.
package struct VerifiedRow {
    package let record: EncodedRecord
    package let dot: Dot
    package let merge: MergeKind
    package let position: FeedPosition
    private let id: Digest

    package init(
        _ record: EncodedRecord, id: Digest, dot: Dot, merge: MergeKind, position: FeedPosition
    ) {
        self.record = record
        self.id = id
        self.dot = dot
        self.merge = merge
        self.position = position
    }

    /// A record was decoded before it was stored, so only a deliberately forged row can fail.
    package func decoded() throws(WireError) -> RecordVersion {
        RecordVersion(dot: dot, id: id, record: try Record(decoding: record.bytes), merge: merge)
    }
}

/// The live rows of one key. A reader decodes only as much of them as it needs.
package struct KeyRows {
    package let first: VerifiedRow
    var others: [VerifiedRow] = []

    package var byteCount: Int {
        others.reduce(first.record.bytes.count) { $0 + $1.record.bytes.count }
    }

    /// Whether readers see `first` as it is stored, because there is nothing to merge.
    package var isPlain: Bool {
        others.isEmpty && (first.merge == .register || first.merge == .log)
    }

    package func state() throws -> KeyState {
        var versions: [StoredVersion] = [StoredVersion(try first.decoded(), at: first.position)]
        if !others.isEmpty {
            versions += try others.map { StoredVersion(try $0.decoded(), at: $0.position) }
            versions.sort { $0.position < $1.position }
        }
        return KeyState(versions[0].record.key, versions)
    }
}
