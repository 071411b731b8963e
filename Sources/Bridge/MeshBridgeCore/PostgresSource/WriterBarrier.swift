// SPDX-License-Identifier: Apache-2.0

/// Finds the LSN from which the stream completes a snapshot that begins afterwards.
///
/// It waits twice for the transactions that are writing to the table. The first group may have
/// written before the table was published, so the stream would omit their changes. The second may
/// have a commit before the LSN that is not visible yet, as with a synchronous replica.
package struct WriterBarrier: Sendable {
    /// The `RowMapper.version` of the published table.
    package let version: String
    package let relations: [UInt32]
    private var awaited: Set<String>?
    private var start: LSN?

    package init(_ mapper: RowMapper) {
        self.init(version: mapper.version, relations: mapper.table.partitions.map(\.id))
    }

    init(version: String, relations: [UInt32]) {
        self.version = version
        self.relations = relations
    }

    /// Returns the LSN once the snapshot may begin. `walEnd` must be read before `writers`.
    package mutating func observe(walEnd: LSN, writers: Set<String>) -> LSN? {
        if awaited == [], start == nil {
            start = walEnd
            awaited = writers
        }
        awaited = writers.intersection(awaited ?? writers)
        return awaited == [] ? start : nil
    }
}
