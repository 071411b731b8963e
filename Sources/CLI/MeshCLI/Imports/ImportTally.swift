// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshTable

/// Counts what became of an import's rows.
struct ImportTally {
    private var unconfirmedCount: Int = 0
    /// The lines of the written rows. There is a gap only where a batch failed.
    private var spans: [ClosedRange<Int>] = []
    /// The number of the row that would continue the last span.
    private var nextRow: Int?

    private(set) var writtenCount: Int = 0
    /// These leave out the rows of which the server reported nothing.
    private(set) var counts: WriteCounts = WriteCounts()
    private(set) var failure: Failure?

    mutating func add(_ response: BatchWriter.Sender.Response, from writer: BatchWriter) {
        guard let first = response.rows.first, let last = response.rows.last else { return }
        switch response.outcome {
        case .written(let written):
            let start: Int =
                first.number == nextRow ? spans.removeLast().lowerBound : first.record.line
            spans.append(start...last.record.line)
            nextRow = last.number + 1
            writtenCount += response.rows.count
            counts.add(written)
        case .refused(let error), .failed(let error):
            let status: Int = (error as? Problem)?.status ?? 500
            // A server error leaves the outcome unknown, except 507 (Insufficient Storage).
            if status >= 500, status != 507 { unconfirmedCount += response.rows.count }
            failure = failure ?? writer.failure(error, rows: response.rows.map(\.record))
        }
    }

    var summary: String {
        let lines = spans.map {
            $0.count == 1 ? "line \($0.lowerBound)" : "lines \($0.lowerBound) to \($0.upperBound)"
        }
        return (writtenCount == 1 ? "1 row was written" : "\(writtenCount) rows were written")
            + (lines.isEmpty ? "" : " (\(lines.joined(separator: ", ")))")
            + (unconfirmedCount > 0
                ? "; \(unconfirmedCount) more were not confirmed and may have been written" : "")
    }
}
