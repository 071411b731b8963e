// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshBridgeCore

/// Tests which changes to a table's definition let its stream continue without a snapshot.
@Suite struct TableVersionTests {
    private let source: PostgresSourceSettings

    init() throws {
        let yaml: String =
            "sources: {a: {type: postgres, url: 'postgres://a/b', table: t, namespace: items, "
            + "key: '{json.id}'}}"
        guard case .postgres(let source) = try settings(yaml).sources.first?.target else {
            throw BridgeError("the source has another type")
        }
        self.source = source
    }

    /// Each letter of `files` stands for a partition. A capital one joined with rows.
    private func version(_ files: String, altered: String = "1", staysLogged: Bool = false)
        -> TableVersion
    {
        let column = SourceTable.Column(
            name: "id", quotedName: "id", output: "int4out", delimiter: nil, version: "column",
            altered: altered)
        let partitions: [SourceTable.Partition] = files.map {
            SourceTable.Partition(
                id: 1, quotedName: "p", version: "\($0)", joinedEmpty: $0.isLowercase,
                isLogged: true, identity: [], published: [])
        }
        let table = SourceTable(
            quotedName: "t", isPartitioned: !staysLogged, estimatedRows: 0, isOwned: true,
            isSchemaUsable: true, isReadable: true, hidesRows: false, columns: [column],
            barredFromIdentity: [], partitions: partitions, children: [], uniqueIndexes: [],
            isInPublication: true, staysLogged: staysLogged, version: "table")
        return TableVersion(table, settings: source)
    }

    @Test(arguments: [("Ab", true), ("Abcd", true), ("AbCd", false), ("A", false), ("Ac", false)])
    func `partitions may only be added, and without rows`(files: String, continues: Bool) {
        #expect(version(files).continues(from: version("Ab").text) == continues)
    }

    @Test func `a rewrite needs a snapshot if it may hide changed values`() {
        let earlier: String = version("A", staysLogged: true).text
        #expect(version("B", staysLogged: true).continues(from: earlier))
        #expect(version("A", altered: "2", staysLogged: true).continues(from: earlier))
        #expect(!version("B", altered: "2", staysLogged: true).continues(from: earlier))
        #expect(!version("B").continues(from: version("A").text))
    }

    @Test func `the single hash of an earlier release continues`() {
        let released: String = Fingerprint.of([source.version, "table", "id", "column", "A"])
        #expect(version("A", staysLogged: true).continues(from: released))
    }
}
