// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// One site instead of one server.
@Suite(.serialized) struct `An app of a site` {
    private let put = ["-X", "PUT", "-H", "Content-Type: text/plain", "-d"]

    /// Two servers, which ask programs of their own host for a token too.
    private func site() throws -> (Node, Node) {
        let first = try Node(options: ["--http-loopback", "token"])
        for (name, merge) in [("desk", "register"), ("orders", "log")] {
            try Programs.run(
                "meshctl",
                [
                    "namespace", "create", name, "--audience", "site", "--writers", "site",
                    "--merge", merge, "--keys", "\(first.scratch.path)/keys", "--data", first.data,
                ])
        }
        let second = try Node(
            "second", joining: first, options: ["--http-loopback", "token"])
        return (first, second)
    }

    /// The field with the token that a server makes.
    private func token(_ node: Node, _ name: String, _ words: String...) throws -> String {
        let file = "\(node.scratch.path)/\(name)"
        let made = try Programs.run(
            "meshctl", ["token", "create", "--out", file, "--data", node.data] + words)
        #expect(made.code == 0, "\(made.errors)")
        let secret = try String(contentsOfFile: file, encoding: .utf8)
        return "Authorization: Bearer " + secret.trimmingCharacters(in: .whitespacesAndNewlines)
    }

    @Test func `has one token for all servers, until it is taken back at one`() throws {
        let (first, second) = try site()
        let field = try token(first, "till", "--allow", "desk:w")
        func status(_ node: Node) throws -> Int {
            try node.curl("/v1/records/desk/a", put + ["1", "-H", field]).status
        }
        #expect(try status(first) == 201)
        #expect(try eventually { try status(second) < 300 })
        #expect(try first.curl("/v1/records/desk/a").status == 401)
        let list = try Programs.ctl(second, "token", "list").output
        #expect(list.contains("till") && list.contains("hq/centre") && list.contains("desk:w"))
        #expect(try Programs.ctl(second, "token", "revoke", "till").code == 0)
        #expect(try status(second) == 401)
        #expect(try eventually { try status(first) == 401 })
        #expect(try Programs.ctl(first, "token", "revoke", "till").code == 4)
    }

    @Test func `does what its token says, and with the keys that it names`() throws {
        let (node, _) = try site()
        let till = try token(node, "till", "--allow", "desk:a:till-4/", "--allow", "orders:r")
        func ask(_ path: String, _ words: String...) throws -> Int {
            try node.curl("/v1/records/\(path)", words + ["-H", till]).status
        }
        #expect(try node.curl("/v1/records/desk/till-4/a", put + ["1", "-H", till]).status == 201)
        // It may add, and neither replace nor delete.
        #expect(try node.curl("/v1/records/desk/till-4/a", put + ["2", "-H", till]).status == 412)
        #expect(try ask("desk/till-4/a", "-X", "DELETE") == 403)
        #expect(try node.curl("/v1/records/desk/other", put + ["1", "-H", till]).status == 403)
        #expect(try ask("desk/till-4/a") == 200)
        #expect(try ask("desk/other") == 403)
        #expect(try ask("desk") == 403)
        #expect(try ask("desk?prefix=till-4/") == 200)
        #expect(try ask("orders") == 200)
        #expect(try node.curl("/v1/records/orders/x", put + ["1", "-H", till]).status == 403)
        let batch =
            #"{"namespace":"desk","writes":[{"op":"put","key":"till-4/b","text":"1"},"#
            + #"{"op":"put","key":"till-5/b","text":"1"}]}"#
        #expect(try node.curl("/v1/batch", "-H", till, "--json", batch).status == 403)
        #expect(try ask("desk/till-4/b") == 404)
        // Of the feed it hears the same part.
        let clerk = try token(node, "clerk", "--allow", "desk:w")
        #expect(try node.curl("/v1/records/desk/other", put + ["x", "-H", clerk]).status == 201)
        let feed = try node.curl("/v1/changes?follow=false", "-H", till).body
        #expect(feed.contains("till-4/a") && !feed.contains("other"))
    }

    @Test func `is turned away once its token has expired`() throws {
        let (node, _) = try site()
        let body = #"{"name":"old","allow":["desk:w"],"expires_ms":1700000000000}"#
        let made = try Programs.run(
            "/usr/bin/curl",
            [
                "-s", "--unix-socket", "\(node.data)/admin.sock", "http://mesh/v1/tokens",
                "--json", body,
            ]
        ).output
        let secret = made.components(separatedBy: "\"secret\":\"").last?.prefix { $0 != "\"" }
        let field = "Authorization: Bearer \(try #require(secret))"
        #expect(try node.curl("/v1/records/desk", "-H", field).status == 401)
    }

    @Test func `finds the other servers from any one, without a token`() throws {
        let first = try Node()
        let second = try Node(
            "second", joining: first, options: ["--http-urls", "http://10.1.2.3:7373"])
        func servers() throws -> String { try first.curl("/v1/servers").body }
        #expect(try eventually { try servers().contains("http://10.1.2.3:7373") })
        #expect(try eventually { try !servers().contains("away") })
        second.kill()
        #expect(try eventually { try servers().contains(#""state":"away""#) })
        let refused = try Programs.run(
            "meshd", ["--data", second.data, "--http-urls", "http://10.1.2.3:7373/x"])
        #expect(refused.code == 64 && refused.errors.contains("http.urls"))
    }

    @Test func `in a browser brings its token by a cookie that is the browser's alone`() throws {
        let (node, _) = try site()
        let field = try token(node, "board", "--allow", "desk:r")
        let jar = "\(node.scratch.path)/jar"
        let begun = try node.curl("/v1/session", "-X", "POST", "-H", field, "-c", jar, "-i")
        #expect(begun.status == 204)
        #expect(begun.body.contains("HttpOnly; SameSite=Strict"))
        #expect(try node.curl("/v1/records/desk", "-b", jar).status == 200)
        // A page of another origin cannot use it, whatever the browser sends along.
        for other in ["Origin: http://evil.example", "Sec-Fetch-Site: same-site"] {
            #expect(try node.curl("/v1/records/desk", "-b", jar, "-H", other).status == 403)
        }
        _ = try Programs.ctl(node, "token", "revoke", "board")
        #expect(try node.curl("/v1/records/desk", "-b", jar).status == 401)
    }

    @Test func `on a page of one server uses another with its token, and not without`() throws {
        let first = try Node.withMenu()
        let page = "http://10.1.2.3:7373"
        let second = try Node("second", joining: first, options: ["--http-urls", page])
        #expect(try eventually { try first.curl("/v1/servers").body.contains(page) })
        let field = try token(first, "app", "--allow", "menu:w")
        let origin = ["-H", "Origin: \(page)"]
        let allowed = try first.curl("/v1/records/menu", origin + ["-H", field, "-i"])
        #expect(allowed.status == 200)
        #expect(allowed.body.contains("Access-Control-Allow-Origin: \(page)"))
        #expect(try first.curl("/v1/records/menu", origin).status == 403)
        let asked = try first.curl(
            "/v1/records/menu/a",
            origin + ["-X", "OPTIONS", "-H", "Access-Control-Request-Method: PUT", "-i"])
        #expect(asked.body.contains("Access-Control-Allow-Origin: \(page)"))
        _ = second
    }
}
