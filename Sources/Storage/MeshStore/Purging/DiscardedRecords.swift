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

    package func pageTable() throws -> DiscardArchive {
        DiscardArchive(decoding: try store.read { try $0.metadata(DiscardArchive.metadataKey) })
    }

    /// The records that clients may still read. If this site has left a group, the records of that
    /// group's scopes are omitted.
    package func all(in namespace: String) throws -> [DiscardedRecord] {
        var all: [DiscardedRecord] = []
        try forEachPage { _, _, records in
            all += records.filter {
                $0.scope.namespace == namespace && mayKeep($0)
                    && !store.fleetConfig.isWithdrawn($0.scope)
            }
        }
        return all
    }

    package func prune(by conditions: PurgeConditions, using writer: StoreWriter) throws {
        try forEachPage { page, stored, records in
            var retained: [DiscardedRecord] = records.filter(mayKeep)
            for index in retained.indices.reversed() {
                let period: Duration = retentionPeriod(of: retained[index])
                guard conditions.trustsClockFor(period) else { continue }
                // Start the period now if the record has no date yet (0), or a date in the future.
                let date = retained[index].discardedAt
                if date == 0 || date > conditions.now {
                    retained[index].discardedAt = conditions.now
                }
                if .milliseconds(conditions.now - retained[index].discardedAt) >= period {
                    retained.remove(at: index)
                }
            }
            let hasChanged: Bool = retained.map(\.discardedAt) != records.map(\.discardedAt)
            guard hasChanged || retained.isEmpty else { return }
            let bytes: [UInt8] = retained.flatMap(\.encoded)
            let new: [UInt8] = retained.isEmpty ? [] : (store.cipher?.encrypt(bytes) ?? bytes)
            try writer.purges.run(.replaceArchivePage(page: page, old: stored, new: new))
        }
    }

    private func retentionPeriod(of record: DiscardedRecord) -> Duration {
        let retention: Retention? = store.purging.newestPolicy(of: record.scope.namespace)?
            .retention
        let seconds: UInt32 = min(
            retention?.period?.seconds ?? .max, record.version.record.lifetime?.seconds ?? .max)
        return min(DiscardArchive.retentionPeriod, .seconds(seconds))
    }

    private func mayKeep(_ record: DiscardedRecord) -> Bool {
        guard store.purging.droppedNamespaces[record.scope.namespace] == nil else { return false }
        guard let erasures = store.purging.erasures[record.scope] else { return true }
        return !erasures.covers(record.version.record, at: record.version.dot)
    }

    /// Visits the archive's pages, including any that a corrupt page table fails to list. A corrupt
    /// page is reported, and passed to `body` without records.
    private func forEachPage(_ body: (Int, [UInt8]?, [DiscardedRecord]) throws -> Void) throws {
        let count: Int = try pageTable().pageSizes.count
        for page in 0... {
            let stored: [UInt8]? = try store.read {
                try $0.metadata(DiscardArchive.metadataKey(ofPage: page))
            }
            if stored == nil, page >= count { return }
            if stored == [] { continue }  // Pruning has emptied this page.
            let records: [DiscardedRecord]? = store.attempt("read a page of discarded records") {
                guard let stored else { throw WireError.invalid("checksum") }
                return try DiscardedRecord.decode(page: stored, cipher: store.cipher)
            }
            try body(page, stored, records ?? [])
        }
    }
}
