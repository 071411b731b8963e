// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A signed document that replaces the earlier ones of its subject, such as a namespace's policy.
package protocol Revision: Equatable, Sendable {
    /// The name by which successors refer to it.
    var revisionID: Digest { get }
    var created: UInt64 { get }
    /// The revisions that its signer meant to replace; nil if it replaces all earlier ones.
    var predecessors: Predecessors? { get }

    func hasSameEffect(as other: Self) -> Bool
}

/// The IDs of the revisions that a new one replaces.
package struct Predecessors: Hashable, Sendable {
    fileprivate static let countMax: Int = 8

    fileprivate let ids: [Digest]

    /// Names the first eight of `heads`. Any others remain heads.
    package init(_ heads: [some Revision]) {
        ids = Set(heads.prefix(Self.countMax).map(\.revisionID)).sorted()
    }

    package init(from reader: inout WireReader) throws(WireError) {
        var ids: [Digest] = []
        for _ in 0..<(try reader.count("predecessors", limit: Self.countMax)) {
            let id: Digest = try reader.bytes32()
            if let last = ids.last, last >= id { throw .unordered("predecessors") }
            ids.append(id)
        }
        self.ids = ids
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.count(ids.count)
        for id in ids { writer.append(id) }
        return writer.bytes
    }
}

/// The revisions of one subject. It finds those that were signed in ignorance of each other.
///
/// The article `TrustDocuments` specifies the rules.
package struct Succession<Element: Revision>: Equatable, Sendable {
    private var revisions: [Digest: Element] = [:]

    package init() {}

    /// Of two forms of one revision, the one that names more predecessors counts.
    package mutating func insert(_ revision: Element) {
        let id: Digest = revision.revisionID
        if let known = revisions[id] {
            let names: [UInt8] = known.predecessors?.encoded ?? []
            guard names.lexicographicallyPrecedes(revision.predecessors?.encoded ?? []) else {
                return
            }
        }
        revisions[id] = revision
    }

    /// The revisions that no later one replaces, the latest first.
    package var heads: [Element] {
        var heads: [Element] = []
        var replaced: Set<Digest> = []
        let latestFirst = revisions.sorted {
            ($0.value.created, $0.key) > ($1.value.created, $1.key)
        }
        for (id, revision) in latestFirst {
            if !replaced.contains(id) { heads.append(revision) }
            // A predecessor that is missing here may have replaced any of the remaining revisions.
            guard let ids = revision.predecessors?.ids, ids.allSatisfy({ revisions[$0] != nil })
            else { break }
            replaced.formUnion(ids)
        }
        return heads
    }

    /// Whether the heads disagree, so that the latest has undone another without knowing of it.
    package var isContested: Bool {
        let heads: [Element] = heads
        return heads.dropFirst().contains { !$0.hasSameEffect(as: heads[0]) }
    }

    /// Whether a revision is known, or its signer knew every head that it contradicts.
    package func admits(_ revision: Element) -> Bool {
        guard let named = revision.predecessors, revisions[revision.revisionID] == nil else {
            return true
        }
        return heads.prefix(Predecessors.countMax).allSatisfy {
            named.ids.contains($0.revisionID) || $0.hasSameEffect(as: revision)
        }
    }
}
