// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// What an app hears of changes, and where it goes on.
@Suite(.serialized) struct `An app that follows changes` {
    private let put = ["-X", "PUT", "-H", "Content-Type: text/plain", "-d"]

    private func node() throws -> Node {
        let node = try Node()
        for (name, merge) in [("menu", "register"), ("orders", "log")] {
            try Programs.run(
                "meshctl",
                [
                    "namespace", "create", name, "--audience", "all", "--writers", "any",
                    "--merge", merge, "--keys", "\(node.scratch.path)/keys", "--data", node.data,
                ])
        }
        return node
    }

    /// The keys that a feed tells of, and its last checkpoint.
    private func follow(
        _ node: Node, _ query: String = ""
    ) throws -> (keys: [String], checkpoint: String) {
        let answer = try node.curl(
            "/v1/changes?follow=false\(query)", "-H", "Accept: application/x-ndjson")
        #expect(answer.status == 200, "\(answer.body)")
        let lines = try answer.body.split(separator: "\n").map {
            try #require(try JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any])
        }
        let last = try #require(lines.last?["checkpoint"] as? String)
        return (lines.compactMap { $0["key"] as? String }, last)
    }

    private func holds(_ node: Node, _ path: String) throws -> Bool {
        try eventually { try node.curl("/v1/records/\(path)").status == 200 }
    }

    @Test func `goes on at a neighbour with what it has not heard`() throws {
        let first = try node()
        let second = try Node("second", joining: first)
        for key in ["a", "b"] {
            #expect(try first.curl("/v1/records/orders/\(key)", put + ["1"]).status == 201)
            #expect(try first.curl("/v1/records/menu/\(key)", put + ["1"]).status == 201)
        }
        #expect(try holds(second, "menu/b") && holds(second, "orders/b"))
        let heard = try follow(first)
        #expect(heard.keys.sorted() == ["a", "a", "b", "b"])
        first.kill()
        #expect(try second.curl("/v1/records/orders/c", put + ["2"]).status == 201)
        #expect(try second.curl("/v1/records/menu/a", put + ["2"]).status == 200)
        let news = try follow(second, "&since=\(heard.checkpoint)")
        // An entry of a log comes once; a value that changed lately may come once more.
        #expect(news.keys.filter { $0 == "c" } == ["c"] && news.keys.last == "a")
        let entries = "&namespace=orders&since=\(heard.checkpoint)"
        #expect(try follow(second, entries).keys == ["c"])
        try first.start()
        #expect(try holds(first, "orders/c"))
        #expect(try eventually { try first.curl("/v1/records/menu/a").body == "2" })
        #expect(try follow(first, "&namespace=orders&since=\(news.checkpoint)").keys.isEmpty)
        // What it heard of one namespace says nothing of another.
        let orders = try follow(first, "&namespace=orders").checkpoint
        #expect(try follow(second, "&namespace=orders&since=\(orders)").keys.isEmpty)
        #expect(try Set(follow(second, "&since=\(orders)").keys) == ["a", "b"])
    }

    @Test func `is told to begin anew, by an event where it is a browser`() throws {
        let node = try node()
        #expect(try node.curl("/v1/records/menu/a", put + ["1"]).status == 201)
        let refused = try node.curl("/v1/changes?since=00-1&follow=false")
        #expect(refused.status == 410 && refused.body.contains("cursor_gone"))
        let anew = try node.curl("/v1/changes?follow=false", "-H", "Last-Event-ID: 00-1")
        #expect(anew.status == 200)
        let events = anew.body.split(separator: "\n").filter { $0.hasPrefix("event: ") }
        #expect(events == ["event: gone", "event: change", "event: checkpoint"])
        // A browser forgets the old id with the first event.
        #expect(anew.body.hasPrefix("id\nevent: gone\n"))
    }

    @Test func `hears of the namespaces and keys that it asks for, with values or without`() throws
    {
        let node = try node()
        for path in ["menu/soup/1", "menu/cake/1", "orders/soup/1"] {
            #expect(try node.curl("/v1/records/\(path)", put + ["warm"]).status == 201)
        }
        #expect(try follow(node, "&namespace=menu,orders").keys.count == 3)
        #expect(try follow(node, "&namespace=menu").keys == ["soup/1", "cake/1"])
        #expect(try follow(node, "&prefix=soup/").keys == ["soup/1", "soup/1"])
        #expect(try node.curl("/v1/changes?follow=false").body.contains("warm"))
        #expect(try !node.curl("/v1/changes?follow=false&values=false").body.contains("warm"))
        #expect(try node.curl("/v1/changes?values=no").body.contains("bad_values"))
    }

    @Test func `leaves nothing out between a list and the changes after it`() throws {
        let node = try node()
        #expect(try node.curl("/v1/records/menu/a", put + ["1"]).status == 201)
        for path in ["/v1/records/menu", "/v1/records/menu?limit=1"] {
            let list = try JSONSerialization.jsonObject(with: Data(node.curl(path).body.utf8))
            let cursor = try #require((list as? [String: Any])?["cursor"] as? String)
            #expect(try follow(node, "&since=\(cursor)").keys.isEmpty)
            #expect(try node.curl("/v1/records/menu/b", put + ["2"]).status < 300)
            #expect(try follow(node, "&since=\(cursor)").keys == ["b"])
        }
        let head = try node.curl("/v1/records/menu", "-H", "Accept: application/x-ndjson", "-i")
        #expect(head.body.contains("Mesh-Cursor: "))
    }
}

/// Two tills that were cut off from each other write one key.
@Suite(.serialized) struct `Values that contradict each other` {
    private let put = ["-X", "PUT", "-H", "Content-Type: text/plain", "-d"]

    @Test func `are listed on all servers, until a write that has seen them settles them`() throws {
        let first = try Node.withMenu()
        try Programs.run(
            "meshctl",
            [
                "namespace", "create", "desk", "--audience", "site", "--writers", "site",
                "--merge", "register", "--keys", "\(first.scratch.path)/keys", "--data", first.data,
            ])
        let second = try Node("second", joining: first)
        #expect(try eventually { try second.curl("/v1/records/desk/x", put + ["0"]).status < 300 })
        #expect(try first.curl("/v1/conflicts").body.contains(#""conflicts":[]"#))
        #expect(try Programs.ctl(first, "conflicts").code == 0)
        second.kill()
        #expect(try first.curl("/v1/records/desk/a", put + ["tea"]).status == 201)
        first.kill()
        try second.start()
        #expect(try second.curl("/v1/records/desk/a", put + ["coffee"]).status == 201)
        try first.start()
        func conflicts(_ node: Node) throws -> [[String: Any]] {
            let body = try node.curl("/v1/conflicts?namespace=desk").body
            let object = try JSONSerialization.jsonObject(with: Data(body.utf8))
            return try #require((object as? [String: Any])?["conflicts"] as? [[String: Any]])
        }
        for node in [first, second] { #expect(try eventually { try conflicts(node).count == 1 }) }
        let shown = try Programs.ctl(first, "conflicts")
        #expect(shown.code == 2)
        for word in ["desk@site/hq", "tea", "coffee", "hq/centre", "hq/second"] {
            #expect(shown.output.contains(word), "\(shown.output)")
        }
        let conflict = try conflicts(second)[0]
        #expect((conflict["versions"] as? [Any])?.count == 2)
        let tag = try #require(conflict["etag"] as? String)
        let settled = try second.curl(
            "/v1/records/desk/a", put + ["both", "-H", "If-Match: \"\(tag)\""])
        #expect(settled.status == 200)
        for node in [first, second] {
            #expect(try eventually { try conflicts(node).isEmpty })
            #expect(try node.curl("/v1/records/desk/a").body == "both")
        }
    }
}
