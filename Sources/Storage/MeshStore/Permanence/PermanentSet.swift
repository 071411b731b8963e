// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules

/// The known records that stay in force even if their log is removed, such as erasures and token
/// revocations. A record arrives in its author's log (the original), or as a backup copy from
/// another server. The `Republisher` checks this set against the logs, and rewrites what is lost.
struct PermanentSet {
    struct Entry {
        let record: PermanentRecord
        /// Where the original first appeared in the change feed; nil if only a copy has arrived.
        let originalPosition: FeedPosition?
        /// A central server's signature that vouches for the copy of a token revocation.
        var endorsement: RecordCopy.Endorsement?

        var copy: RecordCopy { RecordCopy(record, endorsement: endorsement) }
    }

    /// Limits the token revocations of each site. A token revocation needs no operator's signature,
    /// so a stolen central server could flood the set with revocations. The thief could invent site
    /// names too, so the same limit applies to the total of all entries that have an `endorsement`.
    static let tokenRevocationsMax: Int = 65_536
    /// How many entries a site server accepts per endorser, so that none can crowd out the others.
    static let perEndorserMax: Int = 4096
    /// One save deletes at most this many rows, because each takes a transaction.
    private static let deletionsPerSave: Int = 64

    private var entries: [Scope: [Digest: Entry]] = [:]
    private var insertionOrder: [Scope: [Digest]] = [:]
    /// The `Republisher` remembers how far along `insertionOrder` it has made copies. Raising this
    /// number makes it start over, because copies may be lost or the order has shifted.
    private(set) var recheckVersion: Int = 0
    /// The changes that `PermanentSetStorage` has not stored yet. A nil value is a deletion.
    private var unsaved: [Digest: Entry?] = [:]
    private var scopesToCheck: Set<Scope> = []
    private var idsByEndorser: [[UInt8]: Set<Digest>] = [:]  // Keyed by certificate.

    var scopes: [Scope] { Array(entries.keys) }

    var ids: Set<Digest> { Set(entries.values.flatMap(\.keys)) }

    subscript(record: PermanentRecord) -> Entry? { entries[record.name.scope]?[record.id] }

    var changesToSave: [Digest: Entry?] {
        let deletions: [Digest] = unsaved.filter { $0.value == nil }.keys.sorted()
        let postponed: Set<Digest> = Set(deletions.dropFirst(Self.deletionsPerSave))
        return unsaved.filter { !postponed.contains($0.key) }
    }

    func all(in scope: Scope) -> [Entry] {
        insertionOrder[scope]?.compactMap { entries[scope]?[$0] } ?? []
    }

    func count(in scope: Scope) -> Int { entries[scope]?.count ?? 0 }

    func hasCapacity(for entry: Entry, isCentral isCentralServer: Bool) -> Bool {
        guard entry.record.kind == .tokenRevocation, self[entry.record] == nil else { return true }
        guard count(in: entry.record.name.scope) < Self.tokenRevocationsMax else { return false }
        guard let endorser = entry.endorsement?.certificate else { return true }
        let total: Int = idsByEndorser.values.reduce(0) { $0 + $1.count }
        let endorserCount: Int = idsByEndorser[endorser]?.count ?? 0
        return total < Self.tokenRevocationsMax
            && (isCentralServer || endorserCount < Self.perEndorserMax)
    }

    /// Adds a record. If it is known already, the earlier feed position is kept.
    ///
    /// - Parameter isSaved: whether the entry was loaded from `PermanentSetStorage`.
    /// - Returns: whether the record is new.
    mutating func insert(_ entry: Entry, isSaved: Bool) -> Bool {
        let (scope, id): (Scope, Digest) = (entry.record.name.scope, entry.record.id)
        let existing: Entry? = entries[scope]?[id]
        let originalPosition: FeedPosition? = [existing?.originalPosition, entry.originalPosition]
            .compactMap { $0 }.min()
        let endorsement: RecordCopy.Endorsement? = existing?.endorsement ?? entry.endorsement
        if let endorsement { idsByEndorser[endorsement.certificate, default: []].insert(id) }
        let hasChanged: Bool =
            existing?.originalPosition != originalPosition || existing?.endorsement != endorsement
        if existing == nil || hasChanged {
            let merged = Entry(
                record: entry.record, originalPosition: originalPosition, endorsement: endorsement)
            entries[scope, default: [:]][id] = merged
            unsaved.updateValue(merged, forKey: id)
            scopesToCheck.insert(scope)
        }
        if existing == nil { insertionOrder[scope, default: []].append(id) }
        if isSaved, entry.originalPosition == originalPosition, entry.endorsement == endorsement {
            unsaved.removeValue(forKey: id)
        }
        return existing == nil
    }

    mutating func remove(_ records: [PermanentRecord], from scope: Scope) {
        guard !records.isEmpty else { return }
        let ids: Set<Digest> = Set(records.map(\.id))
        for id in ids {
            entries[scope]?[id] = nil
            unsaved.updateValue(nil, forKey: id)
        }
        idsByEndorser = idsByEndorser.mapValues { $0.subtracting(ids) }
        insertionOrder[scope]?.removeAll(where: ids.contains)
        scopesToCheck.insert(scope)
        recheckVersion += 1
    }

    /// A change that was made during the save stays unsaved.
    mutating func markSaved(_ saved: [Digest: Entry?]) {
        for (id, entry) in saved {
            guard let pending = unsaved[id] else { continue }
            let agreeOnDeletion: Bool = (pending == nil) == (entry == nil)
            if agreeOnDeletion, pending?.originalPosition == entry?.originalPosition {
                unsaved.removeValue(forKey: id)
            }
        }
    }

    /// Asks the `Republisher` to look for lost records and missing copies in these scopes.
    mutating func requestCheck(_ scopes: some Sequence<Scope>) {
        for scope in scopes where entries[scope] != nil { scopesToCheck.insert(scope) }
    }

    mutating func requestFullCheck() {
        requestCheck(scopes)
        recheckVersion += 1
    }

    mutating func takeScopesToCheck() -> Set<Scope> { exchange(&scopesToCheck, with: []) }
}
