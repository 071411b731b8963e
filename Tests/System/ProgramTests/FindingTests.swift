// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@Suite struct `A kiosk that looks for clothes` {
    /// A shop of three products, two of which have blue ones in M.
    private func shop() throws -> Node {
        let node = try Node.withMenu()
        let keys = "\(node.scratch.path)/keys"
        for (name, merge) in [("products", "register"), ("stock", "counter")] {
            let made = try Programs.ctl(
                node, "namespace", "create", "--keys", keys, name, "--audience", "all", "--writers",
                "any", "--merge", merge)
            #expect(made.code == 0, "\(made.errors)")
        }
        for (key, value) in [
            (
                "a",
                #"{"name":"Vintage jeans","kind":"jeans","price":3900,"v":[{"c":"blue","s":"M","sku":"a1"},{"c":"red","s":"L","sku":"a2"}]}"#
            ),
            (
                "b",
                #"{"name":"Plain shirt","kind":"shirt","price":1900,"v":[{"c":"blue","s":"L","sku":"b1"},{"c":"red","s":"M","sku":"b2"}]}"#
            ),
            (
                "c",
                #"{"name":"Überhemd vintage","kind":"shirt","price":2900,"v":[{"c":"blue","s":"M","sku":"c1"}]}"#
            ),
        ] { #expect(try node.put("products/\(key)", value) == 201) }
        return node
    }

    private func define(_ node: Node) throws {
        let made = try Programs.ctl(
            node, "index", "create", "products", "price:number", "kind", "v[].c", "v[].s",
            "v[].sku",
            "--text", "name")
        #expect(made.code == 0, "\(made.errors)")
    }

    private func keys(_ node: Node, _ query: String) throws -> [String] {
        let answer = try node.curl("/v1/records/products?\(query)")
        #expect(answer.status == 200, "\(answer.body)")
        return Self.keys(answer.body)
    }

    private static func keys(_ body: String) -> [String] {
        let object = try? JSONSerialization.jsonObject(with: Data(body.utf8)) as? [String: Any]
        return (object?["records"] as? [[String: Any]] ?? []).compactMap { $0["key"] as? String }
    }

    @Test func `is told which index is missing, and finds what it asks for once it is there`()
        throws
    {
        let node = try shop()
        let refused = try node.curl("/v1/records/products?price=lt.4000")
        #expect(refused.status == 400 && refused.body.contains("needs_index"))
        #expect(refused.body.contains("meshctl index create products price"))
        try define(node)
        #expect(try keys(node, "price=lt.4000&order=price.desc") == ["a", "c", "b"])
        #expect(try keys(node, "price=gte.1900&price=lt.3000") == ["b", "c"])
        #expect(try keys(node, "kind=in.(jeans,skirt)") == ["a"])
        #expect(try keys(node, "kind=not.eq.jeans&order=price") == ["b", "c"])
        #expect(try keys(node, "text=vintag") == ["a", "c"])
        #expect(try keys(node, "text=uberh") == ["c"])
        #expect(try keys(node, "v%5B%5D.c=eq.red") == ["a", "b"])
        #expect(try keys(node, "text=%20&order=price") == ["b", "c", "a"])
        #expect(try keys(node, "text=%22%CC%81") == [])
        #expect(try node.curl("/v1/records/products?limt=5").body.contains("unknown_parameter"))
        #expect(try node.curl("/v1/records/products?price=near.5").body.contains("bad_selector"))
        let short = try node.curl("/v1/records/products?kind=eq.jeans&select=name,price").body
        #expect(short.contains(#""value":{"name":"Vintage jeans","price":3900}"#))
    }

    @Test func `finds what was written a moment ago, and nothing that is gone`() throws {
        let node = try shop()
        try define(node)
        #expect(try keys(node, "kind=eq.jeans") == ["a"])
        for round in 0..<20 {
            #expect(try node.put("products/d\(round)", #"{"kind":"jeans","price":1}"#) == 201)
            #expect(try keys(node, "kind=eq.jeans&limit=100").count == 2)
            #expect(try node.curl("/v1/records/products/d\(round)", "-X", "DELETE").status == 200)
            #expect(try keys(node, "kind=eq.jeans") == ["a"])
        }
        #expect(try node.put("products/a", #"{"kind":"skirt","price":1}"#) == 200)
        #expect(try keys(node, "kind=eq.jeans") == [])
        node.kill()
        try node.start()
        #expect(try keys(node, "kind=eq.skirt") == ["a"])
        // An index that has rotted is made anew; nothing is lost with it.
        node.kill()
        _ = try node.scratch.file("centre/index.sqlite", "rot")
        try node.start()
        #expect(try keys(node, "kind=eq.skirt") == ["a"])
    }

    @Test func `asks for what is in stock, and is told how many there are of each kind`() throws {
        let node = try shop()
        try define(node)
        for (sku, count) in [("a1", 3), ("a1", -3), ("b2", 3), ("c1", 3)] {
            let counted = try node.curl(
                "/v1/records/stock/\(sku)/increment", "-H", "Idempotency-Key: \(sku)/\(count)",
                "--json", "{\"by\":\(count)}")
            #expect(counted.status < 300, "\(counted.body)")
        }
        func ask(_ question: String) throws -> (status: Int, body: String) {
            try node.curl("/v1/query/products", "--json", question)
        }
        let blue = #""selector":{"v":{"$elemMatch":{"c":"blue","s":"M"}}}"#
        let all = try ask(
            "{\(blue),\"sort\":[\"price\"],\"facets\":[\"kind\",\"v[].c\"],\"total\":true}")
        #expect(Self.keys(all.body) == ["c", "a"], "\(all.body)")
        #expect(
            all.body.contains(#""total":2"#) && all.body.contains(#"{"value":"blue","count":2}"#))
        #expect(all.body.contains(#""field":"kind","counts":[{"value":"jeans","count":1},"#))
        let join =
            #""join":{"namespace":"stock","key":"{v[].sku}","selector":{"_value":{"$gt":0}}}"#
        let here = try ask("{\(blue),\(join)}")
        #expect(Self.keys(here.body) == ["c"], "\(here.body)")
        #expect(here.body.contains(#""joined":[{"key":"c1","#) && here.body.contains(#""value":3"#))
        // Of the shirt only the red one is there, and nobody asks for its colour.
        #expect(try Self.keys(ask("{\(join)}").body) == ["b", "c"])
        #expect(try ask(#"{"selector":{"v":{"$near":1}}}"#).status == 400)
        let first = try ask(#"{"limit":2}"#)
        #expect(Self.keys(first.body) == ["a", "b"] && first.body.contains(#""page":"k"#))
        #expect(try Self.keys(ask(#"{"limit":2,"page":"p2"}"#).body) == ["c"])
    }

    @Test func `has no way into what its token does not name`() throws {
        let node = try shop()
        try define(node)
        let out = "\(node.scratch.path)/kiosk.token"
        _ = try Programs.ctl(node, "token", "create", "--allow", "products:r", "--out", out)
        let token = try String(contentsOfFile: out, encoding: .utf8)
            .trimmingCharacters(in: .whitespacesAndNewlines)
        let bearer = ["-H", "Authorization: Bearer \(token)"]
        #expect(try node.curl("/v1/records/products?kind=eq.jeans", bearer).status == 200)
        let join = #"{"join":{"namespace":"stock","key":"{v[].sku}"}}"#
        #expect(try node.curl("/v1/query/products", bearer + ["--json", join]).status == 403)
        #expect(try node.curl("/v1/query/stock", bearer + ["--json", "{}"]).status == 403)
        let put = ["-X", "PUT", "--json", #"{"fields":[]}"#]
        #expect(try node.curl("/v1/indexes/products", bearer + put).status == 403)
        #expect(try !node.curl("/v1/indexes", bearer).body.contains("stock"))
    }
}

extension Node {
    /// The status of a write of JSON.
    fileprivate func put(_ path: String, _ json: String) throws -> Int {
        try curl("/v1/records/\(path)", "-X", "PUT", "--json", json).status
    }
}
