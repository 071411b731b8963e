// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshCore
import MeshCrypto
import MeshTable

/// Groups records into batches, keeps several in flight, and counts what was written.
///
/// Batches that share a key are sent in order, so that the later row wins.
final class BatchSender {
    private static let inFlightMax = 3

    private let writer: BatchWriter
    private let batchSize: Int
    /// Returns the text from which a site's idempotency keys are derived. Nil if none are needed.
    private let keyMaterial: ((String?) -> String)?
    private var batch = RowBatch(site: nil)
    private var inFlight: [(batch: RowBatch, task: Task<BatchOutcome, Never>)] = []
    private var sentCount = 0
    private var unconfirmed = 0
    /// The lines of the written rows. There is a gap only where a batch failed.
    private var spans: [ClosedRange<Int>] = []
    private var isAfterGap = true

    private(set) var writtenCount = 0
    private(set) var counts: WriteCounts = WriteCounts()
    private(set) var failure: Failure?

    init(_ writer: BatchWriter, batchSize: Int, keyMaterial: ((String?) -> String)?) {
        self.writer = writer
        self.batchSize = batchSize
        self.keyMaterial = keyMaterial
    }

    func isBatchComplete(before record: ImportRecord, site: String?) -> Bool {
        batch.records.count == batchSize || batch.site != site || !batch.hasCapacity(for: record)
    }

    func add(_ record: ImportRecord) { batch.append(record) }

    /// Sends the rows that were added, unless a batch has failed, and starts a batch for `site`.
    func flush(nextSite site: String?) async {
        let full = batch
        batch = RowBatch(site: site)
        while inFlight.count >= Self.inFlightMax
            || inFlight.contains(where: { !$0.batch.keys.isDisjoint(with: full.keys) })
        {
            await awaitOldest()
        }
        guard failure == nil, !full.records.isEmpty else { return }
        let key = keyMaterial.map { keyMaterial in
            let text = "\(keyMaterial(full.site)) \(sentCount) \(full.records.count) "
            return "import-\(Blake2b.hash(Array(text.utf8)).description.prefix(32))"
        }
        sentCount += full.records.count
        inFlight.append((full, Task { [writer] in await writer.write(full, idempotencyKey: key) }))
    }

    func finish() async {
        await flush(nextSite: nil)
        while !inFlight.isEmpty { await awaitOldest() }
    }

    var writtenSummary: String {
        let lines = spans.map {
            $0.count == 1 ? "line \($0.lowerBound)" : "lines \($0.lowerBound) to \($0.upperBound)"
        }
        return (writtenCount == 1 ? "1 row was written" : "\(writtenCount) rows were written")
            + (lines.isEmpty ? "" : " (\(lines.joined(separator: ", ")))")
            + (unconfirmed > 0
                ? "; \(unconfirmed) more were not confirmed and may have been written" : "")
    }

    private func awaitOldest() async {
        let (batch, task) = inFlight.removeFirst()
        let outcome = await task.value
        if let first = batch.records.first, let last = batch.records.prefix(outcome.written).last {
            let start = isAfterGap ? first.line : spans.removeLast().lowerBound
            spans.append(start...last.line)
        }
        isAfterGap = outcome.written < batch.records.count
        writtenCount += outcome.written
        counts.add(outcome.counts)
        unconfirmed += outcome.unconfirmed
        failure = failure ?? outcome.failure
    }
}
