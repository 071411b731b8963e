// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// A sale is an order, a receipt and one piece less: all of it or nothing.
@Suite(.serialized) struct `A batch over several namespaces` {
    private static let kinds = [("orders", "log"), ("receipts", "register"), ("stock", "counter")]

    private func site() throws -> (Node, Node) {
        let first = try Node()
        for (name, merge) in Self.kinds {
            try Programs.run(
                "meshctl",
                [
                    "namespace", "create", name, "--audience", "all", "--writers", "any",
                    "--merge", merge, "--keys", "\(first.scratch.path)/keys", "--data", first.data,
                ])
        }
        let second = try Node("second", joining: first)
        #expect(
            try eventually {
                try sell(second, "0", "?ack=site:2").body.contains("\"reached\":true")
            })
        return (first, second)
    }

    private func sell(
        _ node: Node, _ name: String, _ query: String = "", by amount: Int = -1
    ) throws -> (status: Int, body: String) {
        let batch = """
            {"namespace":"orders","writes":[{"namespace":"stock","op":"increment","key":"shirt","by":\(amount)},\
            {"op":"put","key":"\(name)","value":{"pieces":1}},\
            {"namespace":"receipts","op":"put","key":"\(name)","text":"one shirt"}]}
            """
        return try node.curl(
            "/v1/batch\(query)", "-X", "POST", "-H", "Content-Type: application/json", "-H",
            "Idempotency-Key: \(name)", "-d", batch)
    }

    @Test func `has one answer, in the order of its writes, here and at a neighbour`() throws {
        let (first, second) = try site()
        let once = try sell(first, "1", "?ack=site:2&wait=10s")
        #expect(once.status == 200 && once.body.contains("\"values\":[-2,null,null]"))
        #expect(once.body.contains("\"reached\":true"))
        for node in [first, second, second] {
            let again = try sell(node, "1")
            #expect(again.status == 200 && again.body.contains("\"values\":[-2,"))
        }
        #expect(try second.curl("/v1/records/stock/shirt").body == #"{"value":-2}"#)
        #expect(
            try first.curl("/v1/records/orders").body.components(separatedBy: #""key":"#).count == 3
        )
    }

    @Test func `leaves nothing where one of its writes is refused`() throws {
        let (first, _) = try site()
        #expect(try sell(first, "2").status == 200)
        // The order is there already, under another name of the request.
        let batch = """
            {"writes":[{"namespace":"stock","op":"increment","key":"shirt","by":-1},\
            {"namespace":"receipts","op":"put","key":"3","text":"x"},\
            {"namespace":"orders","op":"put","key":"2","value":1}]}
            """
        let refused = try first.curl(
            "/v1/batch", "-X", "POST", "-H", "Content-Type: application/json", "-H",
            "Idempotency-Key: 3", "-d", batch)
        #expect(refused.status == 409 && refused.body.contains("\"exists\""))
        #expect(try first.curl("/v1/records/stock/shirt").body == #"{"value":-2}"#)
        #expect(try first.curl("/v1/records/receipts/3").status == 404)
    }

    @Test func `is as durable as the least of it, and can be asked about later`() throws {
        let (first, second) = try site()
        second.kill()
        let alone = try sell(first, "4", "?ack=site:2&wait=200ms")
        #expect(alone.status == 202 && alone.body.contains("\"reached\":false"))
        let ask = try #require(
            alone.body.components(separatedBy: "\"ask\":\"").last?.components(separatedBy: "\"")
                .first)
        #expect(ask.contains("also="))
        #expect(try first.curl(ask).status == 202)
        // A place that is named twice is one.
        let place = ask.components(separatedBy: "also=").last ?? ""
        #expect(try first.curl("\(ask),\(place)").status == 202)
        try second.start()
        #expect(try eventually { try first.curl(ask).status == 200 })
    }
}
