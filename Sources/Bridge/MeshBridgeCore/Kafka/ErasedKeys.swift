// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI

/// Scans a Kafka partition for keys whose latest record was erased (permanently removed) from the
/// mesh, so that the sink can send tombstones for them.
package struct ErasedKeys: Sendable {
    private static let countMax = 50_000

    private let erasures: [(erasure: PublishedErasure, prefix: [UInt8])]
    /// The id of the erasure for each key. Keys are bytes, because strings compare normalized.
    package private(set) var found: [[UInt8]: String] = [:]
    /// Whether the partition must be read again once these keys are removed.
    package private(set) var isPartial = false

    package init(_ erasures: [PublishedErasure]) {
        self.erasures = erasures.map { ($0, Array("\($0.event.scope)/".utf8)) }
    }

    /// Takes the partition's records in order. A tombstone has an empty value.
    package mutating func add(key: [UInt8], value: some Collection<UInt8>) {
        found[key] = nil
        let match = erasures.first { erasure, prefix in
            key.starts(with: prefix)
                && erasure.matches(String(decoding: key.dropFirst(prefix.count), as: UTF8.self))
                && erasure.covers(Array(value))
        }
        guard let id = match?.erasure.event.id else { return }
        if found.count < Self.countMax { found[key] = id } else { isPartial = true }
    }
}
