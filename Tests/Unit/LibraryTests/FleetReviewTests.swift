// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshCLI

@Suite struct `The review of a fleet file` {
    private static let base: String = """
        groups: {north: {}}
        sites: {york: {servers: [a], groups: [north]}, leeds: {servers: [a]}}
        namespaces:
          menu: {audience: 'group:north', writers: central, merge: log, index: {fields: [cents]}}

        """

    private static func warnings(_ entry: String) throws -> [FleetFileError] {
        try FleetReview(file: FleetFile(text: base + entry)).warnings()
    }

    @Test(arguments: [
        ("  o: {audience: 'group:nort', writers: site, merge: log}", "group 'nort'"),
        ("  o: {audience: site, writers: site, merge: log, retain: 18m}", "18 minutes"),
        ("  o: {audience: site, writers: site, merge: log, ack: 'site:2'}", "more servers"),
        ("  o: {audience: all, writers: site, merge: log}", "no shop may write"),
        ("tokens: {t: {sites: [york], allow: ['order:a']}}", "'order' does not exist"),
        ("tokens: {t: {sites: [york], allow: ['menu:w']}}", "cannot write"),
        ("tokens: {t: {sites: [leeds], allow: [menu]}}", "none of its sites"),
        ("tokens: {t: {sites: [york], allow: ['_statements:r:s']}}", "statement 's'"),
        ("statements: {s: SELECT price FROM menu}", "no such column"),
        ("statements: {s: SELECT key FROM manu}", "no such table"),
        ("statements: {s: 'SELECT key FROM menu WHERE cents < ?'}", "number of params"),
        ("settings: {content.rate: 1.000}", "read as 1"),
        ("seeds: ['10.2.0.011:7374']", "read as 10.2.0.9"),
        ("settings: {mesh.seeds: ['127.1:7374']}", "read as 127.0.0.1"),
    ])
    func `warns of what cannot take effect`(entry: String, reason: String) throws {
        let warnings: [FleetFileError] = try Self.warnings(entry)
        #expect(warnings.map(\.line) == [5])
        #expect(warnings.first?.reason.contains(reason) == true)
    }

    @Test(arguments: [
        "statements: {s: SELEKT key FORM orders}", "seeds: ['root@centre.example:7374']",
        "seeds: ['${CENTRE}:7374']", "seeds: ['10.2.0.256:7374']", "domains: [10.2.0.011]",
        "settings: {mesh.seeds: ['root@hq:7374']}",
        "tokens: {t: {sites: [york], allow: ['_contents:r']}}",
    ])
    func `refuses what can never work`(entry: String) throws {
        let error: FleetFileError = try #require(throws: FleetFileError.self) {
            try Self.warnings(entry)
        }
        #expect(error.line == 5)
    }

    @Test(arguments: [
        "statements: {s: {sql: 'SELECT key FROM menu WHERE cents < ?', parameters: [most]}}",
        "seeds: ['my_centre:1', 'centre.example.:1', '[fe80::1%eth0]:1', '10.2.0.11:1']",
        "seeds: ['centre.1:1', 'my_centre.1.:1']",
        "tokens: {t: {sites: ['*'], allow: [menu, '*:w', _sql]}}",
    ])
    func `accepts what works`(entry: String) throws {
        #expect(try Self.warnings(entry).isEmpty)
    }

    @Test(arguments: [
        ("york.ica.se", "ica.se"), ("till.york.acme.com", "acme.com"),
        ("york.acme.co.uk", "acme.co.uk"), ("acme.co.uk", "acme.co.uk"),
    ])
    func `leaves room for the next shop`(host: String, domain: String) throws {
        let file = try FleetFile(text: "sites: {york: {servers: [a], hosts: [\(host), a.corp]}}")
        #expect(try AuthorityPlan(for: file).assumed == [domain])
    }

    @Test func `only warns of a malformed statement that is already saved`() throws {
        let file = try FleetFile(text: Self.base + "statements: {s: SELEKT 1}")
        let review = FleetReview(file: file, statements: ["s": "SELEKT 1"])
        #expect(try review.warnings().map(\.line) == [5])
    }

    @Test func `only warns of a host name that ends in a number`() throws {
        let file = try FleetFile(text: "sites: {york: {servers: [a], hosts: [store.101]}}")
        #expect(try FleetReview(file: file).warnings().count == 1)
        #expect(try AuthorityPlan(for: file).assumed.isEmpty)
        #expect(throws: FleetFileError.self) {
            try FleetFile(text: "sites: {york: {servers: [a], hosts: [10.2.0.011]}}")
        }
    }

    @Test(arguments: [
        ("groups: {g: {}}\nsettings: {site.address: 10.1.2.50}", "", 1),
        ("groups: {g: {settings: {site.address: 10.1.2.50}}}", ", groups: [g]", 1),
        ("groups: {g: {settings: {site.address: 10.1.2.50}}}", "", 0),
        (
            "groups: {g: {}}\nsettings: {site.address: 10.1.2.50}",
            ", settings: {site.address: 10.1.3.50}", 0
        ),
    ])
    func `warns of one address for several sites`(top: String, second: String, count: Int) throws {
        let sites: String = "sites: {a: {servers: [a], groups: [g]}, b: {servers: [a]\(second)}}"
        let file = try FleetFile(text: "\(top)\n\(sites)")
        #expect(try FleetReview(file: file).warnings().count == count)
    }

    @Test func `counts the bytes of aliases`() throws {
        let text = String(repeating: "x", count: 10_000)
        let aliases = String(repeating: "*a, ", count: 2000)
        let error: FleetFileError = try #require(throws: FleetFileError.self) {
            try FleetFile(text: "seeds: [&a \(text), \(aliases)]")
        }
        #expect(error.reason.contains("16 MiB"))
    }
}
