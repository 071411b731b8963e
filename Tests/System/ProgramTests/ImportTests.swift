// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@Suite struct `A file that is imported` {
    @Test func `puts its values in force each time, and what was exported comes back as it was`()
        throws
    {
        let node = try Node.withMenu()
        func menu(_ price: Int) throws -> String {
            try node.scratch.file("menu-\(price).csv", "key,price\ntea,\(price)\n")
        }
        for price in [300, 200, 300] {
            let done = try Programs.ctl(node, "import", "menu", try menu(price), "--key", "key")
            #expect(done.code == 0)
            #expect(
                try Programs.ctl(node, "get", "menu", "tea").output
                    == #"{"key":"tea","price":"\#(price)"}"#)
        }
        _ = try Programs.ctl(node, "put", "menu", "soup", "hot \"and\" good")
        let lines = try Programs.ctl(node, "export", "menu").output
        let file = try node.scratch.file("menu.ndjson", lines)
        _ = try Programs.ctl(node, "put", "menu", "soup", "gone")
        #expect(try Programs.ctl(node, "import", "menu", file, "--key", "key").code == 0)
        #expect(try Programs.ctl(node, "get", "menu", "soup").output == "hot \"and\" good")
        #expect(
            try Programs.ctl(node, "get", "menu", "tea").output == #"{"key":"tea","price":"300"}"#)
    }

    @Test func `is named where it is missing, and so is a folder that is not there`() throws {
        let node = try Node.withMenu()
        let missing = try Programs.ctl(node, "import", "menu", "/nowhere.csv", "--key", "key")
        #expect(missing.code == 1 && missing.errors == "meshctl: /nowhere.csv is missing\n")
        func make(_ out: String) throws -> Int32 {
            try Programs.ctl(
                node, "token", "create", "--name", "till", "--allow", "menu:r", "--out", out
            ).code
        }
        #expect(try make("/nowhere/till.token") == 1)
        // No token was made that nobody has.
        #expect(try make(node.scratch.path + "/till.token") == 0)
    }
}
