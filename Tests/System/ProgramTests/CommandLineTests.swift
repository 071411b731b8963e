// SPDX-License-Identifier: Apache-2.0

import Testing

@Suite struct `The command line` {
    @Test func `takes a negative amount for one, wherever it stands`() throws {
        let node = try Node()
        _ = try Programs.ctl(
            node, "namespace", "create", "--keys", "\(node.scratch.path)/keys", "stock",
            "--audience", "site", "--writers", "site", "--merge", "counter")
        func increment(_ words: String...) throws -> String {
            try Programs.run("meshctl", ["increment", "--data", node.data] + words).output
        }
        #expect(try increment("stock", "shirt", "10") == "10\n")
        #expect(try increment("stock", "shirt", "-3") == "7\n")
        #expect(try increment("stock", "shirt", "-3", "--floor", "--name", "sale-1") == "4\n")
        #expect(try increment("stock", "shirt", "--", "-1") == "3\n")
        // Whether -5 is the key here, nobody knows.
        #expect(try increment("stock", "-5", "1") == "")
        #expect(try increment("stock", "shirt", "1") == "4\n")
    }

    @Test func `takes JSON for JSON, so that its fields are shown`() throws {
        let node = try Node.withMenu()
        _ = try Programs.ctl(node, "put", "menu", "soup", #"{"cents":450}"#)
        _ = try Programs.ctl(node, "put", "menu", "note", "closed on Mondays")
        #expect(try Programs.ctl(node, "index", "create", "menu", "cents:number").code == 0)
        #expect(
            try eventually {
                try Programs.ctl(node, "query", "menu", "cents=gt.400", "-o", "name").output
                    == "soup\n"
            })
        let table = try Programs.ctl(node, "query", "menu").output
        #expect(table.hasPrefix("KEY ") && table.contains(" CENTS "), "\(table)")
        #expect(table.contains("closed on Mondays"))
    }
}
