// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshReplication
import Testing

@testable import MeshCLI

@Suite struct `A fleet file` {
    private static let menu: String =
        "namespaces: {menu: {audience: all, writers: any, merge: log,\n"

    @Test(arguments: [
        ("groups: {north: }\nsites: {york: {servers: [a], groups: [nroth]}}", "not listed under"),
        ("sites: {york: {servers: [a]}}\ntokens: {t: {sites: [yrok], allow: [a]}}", "of this file"),
        (
            "tokens: {t: [{sites: [a], allow: [a]},\n {sites: ['*'], allow: [b]}]}\nsites: {a: {servers: [a]}}",
            "already has"
        ),
        ("settings: {content.keep: 3,\n content: {keep: 4}}", "set twice"),
        ("settings:\n  content.keep:", "missing"),
        ("groups: {a: &a {},\n b: {<<: *a}}", "merge keys"),
        ("statements:\n  a: “SELECT 1”", "typographic"),
        ("statements:\n  {a: SELECT 1, 2}", "missing"),
        (menu + " index: {fields: [price name]}}}", "several items"),
        (menu + " index: {fields: [a, 'a:text']}}}", "listed twice"),
        (menu + " index: {locale: swedish}}}", "unknown locale"),
        (menu + " schema: {enum: [se, no]}}}", "ambiguous"),
        (menu + " schema: {enum: [007]}}}", "ambiguous"),
        (menu + " schema: {maximum: 1,000}}}", "missing"),
        (menu + " schema: {type: text}}}", "schema"),
    ])
    func `is refused at the line of its mistake`(text: String, reason: String) throws {
        let error: FleetFileError = try #require(throws: FleetFileError.self) {
            try FleetFile(text: text)
        }
        #expect(error.line == 2)
        #expect(error.reason.contains(reason))
    }

    @Test func `may not be empty`() {
        #expect(throws: FleetFileError("the file is empty", line: 1)) {
            try FleetFile(text: "# no\n")
        }
    }

    @Test(arguments: [
        "null", "No", "1e3", "~", " a ", "a: b # c", "\"\\\t\r\n", "“é”", "\u{0}\u{7f}\u{85}\u{a0}",
        "\u{2028}\u{feff}\u{ffff}", "\u{301}🍜",
    ])
    func `keeps any text through an export`(text: String) throws {
        let file = FleetFile(statements: ["null": FleetFile.Statement(sql: text)])
        #expect(try FleetFile(text: FleetFileWriter.text(of: file)).statements["null"]?.sql == text)
    }

    @Test func `has a schema that lists every remote setting`() throws {
        let path = URL(filePath: #filePath).deletingLastPathComponent()
            .appending(path: "../../../tools/packaging/fleet.schema.json")
        let schema: JSONValue = try JSONDecoder().decode(
            JSONValue.self, from: Data(contentsOf: path))
        let listed: [String: JSONValue] = try #require(
            schema["$defs"]?["settings"]?["properties"]?.object)
        let sections: [String] = RemoteSettings.names.map { String($0.prefix { $0 != "." }) }
        #expect(Set(listed.keys) == Set(RemoteSettings.names + sections))
    }
}
