// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshBridgeCore

/// Tests the records of a table with the `char(n)` columns `a` and `b`, and the integer `id`.
@Suite struct PaddedKeyTests {
    private struct Source {
        let mapper: RowMapper
        let mapping: Mapping
        /// The version that 0.4.0 stored in its checkpoint.
        let releasedVersion: String

        func write(_ values: String...) throws -> MappedWrite? {
            let row: [ColumnValue] = (values + ["1"]).map { .text(ArraySlice($0.utf8)) }
            guard let message = mapper.message(for: row) else { return nil }
            return try mapping.write(forRow: message)
        }
    }

    private func source(_ more: String) throws -> Source {
        let yaml: String =
            "sources: {a: {type: postgres, url: 'postgres://a/b', table: t, namespace: items, "
            + "\(more)}}"
        guard let source = try settings(yaml).sources.first,
            case .postgres(let target) = source.target
        else { throw BridgeError("the source has another type") }
        let columns: [SourceTable.Column] = ["a", "b", "id"].map { name in
            SourceTable.Column(
                name: name, quotedName: name, output: name == "id" ? "int4out" : "bpcharout",
                delimiter: nil, version: "v", altered: "1")
        }
        let table = SourceTable(
            quotedName: "t", isPartitioned: false, estimatedRows: 0, isOwned: true,
            isSchemaUsable: true, isReadable: true, hidesRows: false, columns: columns,
            barredFromIdentity: [], partitions: [], children: [], uniqueIndexes: [],
            isInPublication: true, staysLogged: true, version: "table")
        let definition: [String] = [target.version, "table", "a", "v", "b", "v", "id", "v"]
        let hashes: [String] = [
            Fingerprint.of(definition), Fingerprint.of(definition + ["1", "1", "1"]),
        ]
        return Source(
            mapper: RowMapper(table, settings: target, mapping: source.mapping),
            mapping: source.mapping, releasedVersion: hashes.joined(separator: " "))
    }

    @Test(arguments: [
        ("soup  ", "soup"), (" a b  ", " a b"), ("soups!", "soups!"), ("a\t  ", "a\t"),
        ("...   ", "..."), ("      ", "      "), (".     ", ".     "), ("n/    ", "n/    "),
    ])
    func `a key loses its padding unless that makes it invalid`(value: String, key: String) throws {
        #expect(try source("key: '{json.a}'").write(value, "b")?.key == key)
    }

    @Test func `columns without a separator keep rows apart`() throws {
        let joined: Source = try source("key: '{json.a}{json.b}'")
        #expect(try joined.write("1 ", "23 ")?.key == "1 23 ")
        #expect(try joined.write("12", "3  ")?.key == "123  ")
        #expect(try source("key: '{json.id}{json.b}'").write("a", "23 ")?.key == "123 ")
    }

    @Test func `values that contain the separator keep rows apart`() throws {
        let joined: Source = try source("key: 'x/{json.a}-{json.b}', site: '{json.id}'")
        #expect(try joined.write("A/B ", "C   ")?.key == "x/A/B-C")
        #expect(try joined.write("A-BC", "D   ")?.key == "x/A-BC-D   ")
        #expect(try joined.write("A   ", "BC-D")?.key == "x/A   -BC-D")
    }

    @Test(arguments: [("{json.a}-{json.b}", "york-A-1 "), ("{json.a}{json.b}", "yorkA-1 ")])
    func `a site loses its padding even if the key keeps some`(template: String, key: String) throws
    {
        let write = try source("key: '\(template)', site: '{json.a}'").write("york  ", "A-1 ")
        #expect(write?.site == "york" && write?.key == key)
    }

    @Test func `rows that would share a site and a key are refused`() throws {
        let joined: Source = try source("key: '{json.a}{json.b}', site: '{json.a}{json.b}'")
        #expect(throws: BridgeError.self) { try joined.write("ab ", "c  ") }
    }

    @Test func `a site loses its padding, and the value and the filter keep it`() throws {
        let shops: Source = try source("key: '{json.a}', site: '{json.b}', filter: {b: 'york '}")
        let body: [UInt8] = Array(#"{"a":"tea ","b":"york ","id":1}"#.utf8)
        let expected = MappedWrite(
            namespace: "items", site: "york", key: "tea",
            effect: .put(body, contentType: "application/json"))
        #expect(try shops.write("tea ", "york ") == expected)
        #expect(try shops.write("tea ", "leeds") == nil)
    }

    @Test(arguments: [("{json.a}", false), ("{json.id}", true), ("{json.a}{json.id}", true)])
    func `a mirror of 0.4.0 takes a snapshot only if its keys change`(key: String, continues: Bool)
        throws
    {
        let mirror: Source = try source("key: '\(key)'")
        #expect(mirror.mapper.continues(from: mirror.releasedVersion) == continues)
    }
}
