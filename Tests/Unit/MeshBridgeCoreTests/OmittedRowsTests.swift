// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshBridgeCore
import Testing

@Suite struct OmittedRowsTests {
    private func shards(_ ranges: String...) -> [MissingRange] {
        ranges.map { MissingRange(range: $0, partition: "p", reason: "off") }
    }

    @Test func `a snapshot is due as soon as any omitted site is back`() {
        let omitted = OmittedRows(shards: shards("0000-3fff", "8000-ffff"))
        let split: [MissingRange] = shards("0000-3fff", "8000-bfff", "c000-ffff")
        #expect(!omitted.isSnapshotDue(missing: split, letterParts: 0))
        #expect(omitted.isSnapshotDue(missing: split.dropLast(), letterParts: 0))
        #expect(omitted.isSnapshotDue(missing: shards("8000-ffff"), letterParts: 0))
        #expect(!OmittedRows().isSnapshotDue(missing: [], letterParts: 0))
    }

    @Test func `rows without a letter are retried once half of the letters are gone`() {
        let omitted = OmittedRows(exceedsLetters: true)
        #expect(!omitted.isSnapshotDue(missing: [], letterParts: 5001))
        #expect(omitted.isSnapshotDue(missing: [], letterParts: 5000))
    }

    @Test(arguments: [nil, "hq", "s1"])
    func `records that every shard stores are never omitted`(site: String?) {
        let write = MappedWrite(namespace: "n", site: site, key: "k", effect: .delete)
        let omitted = OmittedRows(shards: shards("0000-ffff"))
        #expect(omitted.covers(write, ownSite: "hq") == (site == "s1"))
    }
}
