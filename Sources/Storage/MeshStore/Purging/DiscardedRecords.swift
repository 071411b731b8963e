// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
package import MeshReplication
package import MeshRules

/// Reads and prunes the local archive of records that a revocation or a fork has removed. Its
/// methods block.
package struct DiscardedRecords {
    private let store: StoreReader

    package init(_ store: StoreReader) { self.store = store }

    package func directory() throws -> DiscardArchive {
        DiscardArchive(decoding: try store.read { try $0.mark(DiscardArchive.mark) })
    }

    /// The records that clients of this server may still read.
    package func all(in namespace: String) throws -> [DiscardedRecord] {
        var all: [DiscardedRecord] = []
        try forEachPage { _, _, records in
            all += records.filter {
                $0.scope.namespace == namespace && isAllowed($0)
                    && !store.fleet.isWithdrawn($0.scope)
            }
        }
        return all
    }

    /// Removes the erased and dropped records, and those that have expired by a trusted clock.
    package func prune(by clock: PurgeEvidence, using writer: StoreWriter) throws {
        try forEachPage { page, stored, records in
            var kept: [DiscardedRecord] = records.filter(isAllowed)
            for index in kept.indices.reversed() {
                let period: Duration = period(of: kept[index])
                guard clock.canMeasure(period) else { continue }
                if kept[index].time == 0 || kept[index].time > clock.now {
                    kept[index].time = clock.now
                }
                if .milliseconds(clock.now - kept[index].time) >= period { kept.remove(at: index) }
            }
            guard kept.isEmpty || kept.map(\.time) != records.map(\.time) else { return }
            let bytes: [UInt8] = kept.flatMap(\.encoded)
            let new: [UInt8] = kept.isEmpty ? [] : store.seal?.seal(bytes) ?? bytes
            try writer.purges.run(.replaceDiscarded(page: page, old: stored, new: new))
        }
    }

    private func period(of one: DiscardedRecord) -> Duration {
        let retention: Retention? = store.purging.newestPolicy(of: one.scope.namespace)?.retention
        let seconds: UInt32 = min(
            retention?.period?.seconds ?? .max, one.held.record.lifetime?.seconds ?? .max)
        return min(DiscardArchive.period, .seconds(seconds))
    }

    private func isAllowed(_ one: DiscardedRecord) -> Bool {
        store.purging.drops[one.scope.namespace] == nil
            && store.purging.erasures[one.scope]?.covers(one.held.record, at: one.held.dot) != true
    }

    /// A corrupt page is reported and has no records. A corrupt directory hides no page.
    private func forEachPage(_ body: (Int, [UInt8]?, [DiscardedRecord]) throws -> Void) throws {
        let count: Int = try directory().pageSizes.count
        for page in 0... {
            let stored: [UInt8]? = try store.read { try $0.mark(DiscardArchive.mark(ofPage: page)) }
            if stored == nil, page >= count { return }
            if stored == [] { continue }
            let records: [DiscardedRecord]? = store.attempt("read a page of discarded records") {
                guard let stored else { throw WireError.invalid("checksum") }
                return try DiscardedRecord.decode(page: stored, seal: store.seal)
            }
            try body(page, stored, records ?? [])
        }
    }
}
