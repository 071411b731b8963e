// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The lineage summaries (see `NodeGenerations`) that list one generation, with its index in each.
///
/// Nearly every generation has one summary, which is stored inline. A hostile node may sign many.
struct SealListing: Hashable, Sendable {
    struct Place: Hashable {
        let seal: Life
        let index: Int
    }

    /// The position in the lowest summary, so that equal listings are stored alike.
    private var first: Place?
    private var others: [Life: Int] = [:]
    /// The highest sequence number that any summary lists for the generation.
    private(set) var end: UInt64 = 0

    var isEmpty: Bool { first == nil }

    var places: [Place] { (first.map { [$0] } ?? []) + others.map { Place(seal: $0, index: $1) } }

    func contains(where predicate: (_ seal: Life, _ index: Int) -> Bool) -> Bool {
        first.map { predicate($0.seal, $0.index) } == true || others.contains { predicate($0, $1) }
    }

    /// The summary must not have been added before.
    mutating func add(seal: Life, index: Int, through: UInt64) {
        end = max(end, through)
        if let first, first.seal < seal { return others[seal] = index }
        if let first { others[first.seal] = first.index }
        first = Place(seal: seal, index: index)
    }

    /// - Parameter through: Returns the sequence number at an index of a remaining summary.
    mutating func remove(seal: Life, through: (_ seal: Life, _ index: Int) -> UInt64) {
        if first?.seal == seal {
            first = others.min { $0.key < $1.key }.map { Place(seal: $0, index: $1) }
            if let first { others[first.seal] = nil }
        } else {
            others[seal] = nil
        }
        let end = end
        guard !contains(where: { through($0, $1) == end }) else { return }
        self.end = places.map { through($0.seal, $0.index) }.max() ?? 0
    }
}
