// SPDX-License-Identifier: Apache-2.0

@testable import MeshRules
import Testing

/// A store retains superseded records, so that it can undo a revoked server's writes. They are
/// grouped into *buckets*, one for each pair of writer and overwriter, which divide a fixed
/// capacity.
@Suite struct `Trimming of superseded records` {
    private let capacity = UndoUsage(rows: 800, bytes: 80_000)

    private func bucket(_ number: Int64) -> UndoBucket { UndoBucket(number: number) }

    private func usage(_ rows: [Int64: Int], bytesEach: Int = 10) -> [UndoBucket: UndoUsage] {
        Dictionary(
            uniqueKeysWithValues: rows.map {
                (bucket($0), UndoUsage(rows: $1, bytes: $1 * bytesEach))
            })
    }

    @Test func `removes nothing while the total fits the capacity`() {
        #expect(Trim.excess(of: usage([1: 500, 2: 300]), capacity: capacity).isEmpty)
    }

    @Test func `cuts the largest buckets to one level and spares smaller ones`() {
        let excess = Trim.excess(of: usage([1: 600, 2: 50, 3: 400]), capacity: capacity)
        // The small bucket keeps its 50 rows, which leaves (800 - 50) / 2 = 375 for each other
        // bucket.
        #expect(excess[bucket(1)]?.rows == 600 - 375)
        #expect(excess[bucket(3)]?.rows == 400 - 375)
        #expect(excess[bucket(2)] == nil)
    }

    @Test func `divides the capacity by bytes if those exceed it`() {
        // Each bucket has 90,000 bytes, and may keep half of the capacity of 80,000.
        let all = usage([1: 10, 2: 10], bytesEach: 9000)
        let excess = Trim.excess(of: all, capacity: capacity)
        #expect(
            excess == [bucket(1): UndoUsage(bytes: 50_000), bucket(2): UndoUsage(bytes: 50_000)])
    }

    @Test func `reads no more records than one trim can remove`() {
        let much = [bucket(1): UndoUsage(rows: 5000), bucket(2): UndoUsage(rows: 10)]
        #expect(Trim.rows(of: much) == [bucket(1): Trim.rowsMax])
        let little = [bucket(1): UndoUsage(rows: 5), bucket(2): UndoUsage(rows: 10)]
        #expect(Trim.rows(of: little) == [bucket(1): 5, bucket(2): 10])
    }

    /// The low 60 bits of a bucket's number identify the pair of servers. The bits above them hold
    /// its `UndoClass`: system records, records that their own writer overwrote, or other records.
    @Test func `decodes stored bucket numbers, with a fallback for a corrupt class`() {
        for undo in UndoClass.allCases {
            let number = Int64(undo.rawValue) << 60 | 12_345
            #expect(UndoBucket(number: number).undoClass == undo)
            #expect(UndoBucket(number: number).number == number)
        }
        #expect(UndoBucket(number: .min).undoClass == .own)
        #expect(UndoBucket(number: -1).undoClass == .own)
    }
}
