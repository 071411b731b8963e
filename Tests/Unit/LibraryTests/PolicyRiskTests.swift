// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshCLI

@Suite struct `A change of policy` {
    @Test(arguments: [
        ("ack", "site:2", "local", 1), ("ack", "site:3", "central", 1),
        ("ack", "central", "site:3", 1), ("ack", "site:2", "central", 0),
        ("ack", "site:1", "local", 0), ("writers", "site", "central", 1),
        ("writers", "any", "site", 1), ("writers", "central", "nobody", 1),
        ("writers", "site", "any", 0), ("writers", "nobody", "central", 0),
        ("audience", "group:north", "group:south", 1),
        // No shop may write with audience all and writers site.
        ("audience", "site", "all", 1), ("audience", "site", "site", 0),
    ])
    func `is a risk if it takes durability or access away`(
        option: String, from: String, to: String, count: Int
    ) throws {
        let base = try PolicySettings.placeholder.applying(
            ["audience": "site", "writers": "site"], prefix: "")
        let old = try base.applying([option: from], prefix: "")
        let new = try base.applying([option: to], prefix: "")
        #expect(new.risks(replacing: old, of: "orders").count == count)
    }
}
