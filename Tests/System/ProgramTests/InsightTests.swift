// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@Suite struct `Whoever writes SQL` {
    /// A server with an index of `menu`, and a namespace that nobody asks about.
    private func server() throws -> Node {
        let node = try Node.withMenu()
        let keys = "\(node.scratch.path)/keys"
        _ = try Programs.ctl(
            node, "namespace", "create", "--keys", keys, "wages", "--audience", "all", "--writers",
            "any",
            "--merge", "register")
        for (key, cents) in [("a", 450), ("b", 420), ("c", 600)] {
            let value = "{\"cents\":\(cents),\"in\":[{\"x\":\"egg\"},{\"x\":\"\(key)\"}]}"
            #expect(
                try node.curl("/v1/records/menu/\(key)", "-X", "PUT", "--json", value).status == 201
            )
            #expect(
                try node.curl("/v1/records/wages/\(key)", "-X", "PUT", "--json", value).status
                    == 201)
        }
        for name in ["menu", "wages"] {
            _ = try Programs.ctl(node, "index", "create", name, "cents:number", "in[].x")
        }
        return node
    }

    private func ask(_ node: Node, _ sql: String, _ more: [String] = []) throws -> (Int, String) {
        let body = try JSONSerialization.data(withJSONObject: ["sql": sql])
        let socket =
            more.contains { $0.hasPrefix("Authorization") }
            ? [] : ["--unix-socket", node.data + "/admin.sock"]
        let answer = try node.curl(
            "/v1/sql", socket + more + ["--json", String(decoding: body, as: UTF8.self)])
        return (answer.status, answer.body)
    }

    @Test func `is told what the indexes hold`() throws {
        let node = try server()
        let sum = try Programs.ctl(
            node, "sql", "SELECT count(*) n, sum(cents) FROM menu WHERE cents > ?", "430")
        #expect(sum.output.contains("2  1050"), "\(sum.output) \(sum.errors)")
        let elements = try ask(
            node, "SELECT x, count(*) FROM menu_in GROUP BY x ORDER BY 2 DESC, 1")
        #expect(elements.1.contains(#"[["egg",3],["a",1]"#), "\(elements)")
        let table = try ask(
            node, "SELECT key, cents FROM menu ORDER BY key", ["-H", "Accept: text/csv"])
        #expect(table.1.hasPrefix("key,cents\r\na,450\r\n"))
    }

    @Test func `may run what an operator has written for him, and see nothing else`() throws {
        let node = try server()
        #expect(
            try Programs.ctl(
                node, "statement", "create", "cheap",
                "SELECT key FROM menu WHERE cents < ? ORDER BY key",
                "--parameter", "most"
            ).code == 0)
        let run = try Programs.ctl(node, "statement", "run", "cheap", "most=430")
        #expect(run.code == 0 && run.output.contains("b"), "\(run)")
        #expect(try Programs.ctl(node, "statement", "run", "cheap").errors.contains("'most'"))
        func token(_ name: String, _ allow: String) throws -> [String] {
            let file = "\(node.scratch.path)/\(name)"
            _ = try Programs.ctl(node, "token", "create", "--allow", allow, "--out", file)
            let secret = try String(contentsOfFile: file, encoding: .utf8)
                .trimmingCharacters(in: .whitespacesAndNewlines)
            return ["-H", "Authorization: Bearer \(secret)"]
        }
        let board = try token("board", "_statements:r:cheap")
        let sold = try node.curl(
            "/v1/statements/cheap?most=500", board + ["-H", "Accept: text/csv"])
        #expect(sold.status == 200 && sold.body == "key\r\na\r\nb\r\n", "\(sold)")
        // The panels of a dashboard ask all at once, and each has its turn.
        let all = "\(node.base)/v1/statements/cheap?most=[501-508]"
        let panels = try Programs.run(
            "/usr/bin/curl", ["-sZ", "-m", "20", "-o", "/dev/null", "-w", "%{http_code} ", all]
        ).output
        #expect(panels == String(repeating: "200 ", count: 8))
        #expect(try node.curl("/v1/statements/other", board).status == 403)
        // A grant is for one statement, and not for those whose names begin like it.
        _ = try Programs.ctl(node, "statement", "create", "cheap-wages", "SELECT key FROM wages")
        #expect(try node.curl("/v1/statements/cheap-wages", board).status == 403)
        #expect(try node.curl("/v1/statements", board).body.contains("wages") == false)
        #expect(try node.curl("/v1/records/menu/a", board).status == 403)
        #expect(try ask(node, "SELECT 1", board).0 == 403)
        // Who may write statements of his own sees what he may read.
        let menu = try token("analyst", "_sql")
        #expect(try ask(node, "SELECT count(*) FROM menu", menu).0 == 400)
        // A local program has no word in what counts on all servers.
        let own = #"{"sql":"SELECT key FROM wages"}"#
        #expect(try node.curl("/v1/statements/mine", "-X", "PUT", "--json", own).status == 403)
        #expect(try Programs.ctl(node, "statement", "remove", "cheap").code == 0)
        #expect(try Programs.ctl(node, "statement", "run", "cheap", "most=1").code == 4)
    }

    private static let hostile = [
        "WITH g(name) AS (VALUES(NULL)) SELECT name FROM g FULL JOIN main.namespace USING(name)",
        "WITH g(name,sql) AS (VALUES(NULL,NULL)) SELECT name,sql FROM g NATURAL FULL JOIN sqlite_temp_schema",
        "SELECT * FROM t1", "SELECT count(*) FROM t9", "SELECT * FROM main.t1",
        "SELECT * FROM e1_0", "SELECT * FROM namespace",
        "SELECT sql FROM sqlite_schema", "SELECT * FROM sqlite_master",
        "SELECT * FROM sqlite_temp_master",
        "WITH menu AS (SELECT * FROM t1) SELECT * FROM menu",
        "SELECT * FROM (SELECT * FROM t1) AS menu",
        "WITH x AS (SELECT * FROM main.t1) SELECT * FROM x",
        "SELECT * FROM menu WHERE key IN (SELECT key FROM t1)",
        "WITH RECURSIVE t(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM t) SELECT count(*) FROM t",
        "SELECT count(*) FROM menu a, menu b, menu c, menu d, menu e, menu f, menu g, menu h, menu i, menu j, menu k, menu l, menu m, menu n, menu o, menu p",
        "ATTACH '/etc/passwd' AS x", "PRAGMA wal_checkpoint(truncate)",
        "SELECT * FROM pragma_database_list",
        "SELECT * FROM pragma_table_info('t1')", "INSERT INTO menu VALUES(1)", "DELETE FROM t1",
        "DROP TABLE t1",
        "CREATE TEMP TABLE x(y)", "SELECT load_extension('x')",
        "SELECT length(zeroblob(900000000))",
        "SELECT length(hex(randomblob(400000000)))", "SELECT printf('%.*c', 900000000, 'x')",
        "SELECT length(replace(key, 'a', 'b')) FROM menu", "SELECT group_concat(key) FROM menu",
        "EXPLAIN SELECT * FROM menu", "EXPLAIN QUERY PLAN SELECT * FROM menu",
        "SELECT 1; DELETE FROM t1",
        "VACUUM INTO '/tmp/x'", "BEGIN", "SELECT readfile('/etc/passwd')",
        "SELECT * FROM menu WHERE", "",
    ]

    @Test func `gets nothing else, and holds nobody up`() throws {
        let node = try server()
        for sql in Self.hostile {
            // Only what a statement names is there to be read.
            let (status, body) = try ask(node, sql + " /* menu, wages */")
            #expect(status == 400 && body.contains("bad_selector"), "\(sql): \(status) \(body)")
        }
        #expect(try ask(node, "SELECT count(*) FROM menu").1.contains("[[3]]"))
    }

    @Test func `is an operator, and no app`() throws {
        let node = try server()
        let out = "\(node.scratch.path)/reader"
        _ = try Programs.ctl(node, "token", "create", "--allow", "*:w", "--out", out)
        let secret = try String(contentsOfFile: out, encoding: .utf8)
        let bearer =
            "Authorization: Bearer \(secret.trimmingCharacters(in: .whitespacesAndNewlines))"
        #expect(try ask(node, "SELECT count(*) FROM menu", ["-H", bearer]).0 == 403)
        #expect(try node.curl("/v1/sql", "--json", #"{"sql":"SELECT 1"}"#).status == 403)
    }
}

@Suite struct `A screen that shows an answer` {
    @Test func `is told what enters it, changes and leaves`() throws {
        let node = try Node.withMenu()
        _ = try Programs.ctl(node, "index", "create", "menu", "cents:number")
        let put = "curl -s -o /dev/null \(node.base)/v1/records/menu"
        let question = #"{"selector":{"cents":{"$lt":800}},"sort":["cents"]}"#
        let file = try node.scratch.file("events", "")
        // Another app makes each write once the screen has received the previous change.
        let script = """
            received() { for _ in $(seq 200); do
            [ "$(grep -cE '^event: (answer|told)$' \(file))" -ge $1 ] && return; sleep 0.1; done; }
            \(put)/soup -X PUT --json '{"cents":450}'
            curl -s -N \(node.base)/v1/query/menu -H 'Accept: text/event-stream' --json '\(question)' >>\(file) &
            screen=$!; count=1; received 1
            for write in salad:300 salad:500 soup:900; do
            \(put)/${write%:*} -X PUT --json "{\\"cents\\":${write#*:}}"
            count=$((count + 1)); received $count; done
            kill $screen; cat \(file)
            """
        let told = try Programs.run("/bin/sh", ["-c", script]).output
        let events = told.split(separator: "\n").filter { $0.hasPrefix("event: ") }.map {
            $0.dropFirst(7)
        }
        #expect(
            events == ["answer", "enter", "told", "change", "told", "leave", "told"]
                || events == ["answer", "enter", "told", "change", "told", "answer"], "\(told)")
        #expect(told.contains(#"data: {"place":0,"record":{"key":"salad""#))
        #expect(told.contains(#"data: {"place":1,"record":{"key":"salad""#))
    }
}

@Suite struct `A namespace with a schema` {
    @Test func `takes from apps what is as it says, at every server`() throws {
        let centre = try Node.withMenu()
        let file = try centre.scratch.file(
            "menu.json",
            #"{"type":"object","required":["cents"],"properties":{"cents":{"type":"integer"}}}"#)
        #expect(try Programs.ctl(centre, "namespace", "schema", "menu", file).code == 0)
        #expect(try Programs.ctl(centre, "namespace", "schema", "menu").output.contains("cents"))
        func put(_ value: String, _ type: String = "application/json") throws -> (Int, String) {
            let answer = try centre.curl(
                "/v1/records/menu/a", "-X", "PUT", "-H", "Content-Type: \(type)", "-d", value)
            return (answer.status, answer.body)
        }
        #expect(try put(#"{"cents":450,"new":true}"#).0 == 201)
        let refused = try put(#"{"cents":"450"}"#)
        #expect(refused.0 == 422 && refused.1.contains("cents is string, not integer"))
        #expect(try put("450", "text/plain").0 == 422)
        // A retry is answered as the first try was, though the schema asks for more now.
        func sell() throws -> Int {
            try centre.curl(
                "/v1/records/menu/c", "-X", "PUT", "-H", "Idempotency-Key: sale-1", "--json",
                #"{"cents":1}"#
            ).status
        }
        #expect(try sell() == 201)
        let strict = try centre.scratch.file("strict.json", #"{"required":["cents","of"]}"#)
        let trial = try Programs.ctl(centre, "namespace", "schema", "menu", strict, "--try")
        #expect(trial.code == 2 && trial.errors.contains("2 of 2 records"), "\(trial)")
        #expect(try Programs.ctl(centre, "namespace", "schema", "menu", strict).code == 0)
        #expect(try sell() == 201)
        #expect(try Programs.ctl(centre, "namespace", "schema", "menu", file).code == 0)
        let batch = try centre.curl(
            "/v1/batch", "--json",
            #"{"namespace":"menu","writes":[{"op":"put","key":"b","value":{}}]}"#)
        #expect(batch.status == 422 && batch.body.contains("'b': cents is missing"))
        let wrong = try centre.scratch.file("wrong.json", #"{"oneOf":[]}"#)
        #expect(try Programs.ctl(centre, "namespace", "schema", "menu", wrong).code == 1)
        #expect(try Programs.ctl(centre, "namespace", "schema", "menu", "--remove").code == 0)
        #expect(try put("[]").0 == 200)
    }
}
