// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@Suite struct `An operator's laptop` {
    @Test func `makes the tickets of a fleet from a table, and none twice`() throws {
        let scratch = try Scratch()
        let (keys, out) = ("\(scratch.path)/keys", "\(scratch.path)/out")
        try Programs.run("meshctl", ["mesh", "create", keys, "--name", "m", "--no-passphrase"])
        func batch(_ table: String) throws -> Programs.Result {
            let file = try scratch.file("fleet.csv", table)
            return try Programs.run(
                "meshctl", ["ticket", "batch", file, "--keys", keys, "--out-dir", out])
        }
        for (table, message) in [
            ("site,node\ns1,a\ns1,a\n", "fleet.csv:3: s1/a is already listed on line 2"),
            ("site,node\ns1,a b\n", "fleet.csv:2: 'a b' is not a valid name"),
            ("site,node,seed\ns1,a,x\n", "fleet.csv:1: unknown column 'seed'"),
            ("site,node,central\ns1,a,maybe\n", "fleet.csv:2: expected yes or no, not 'maybe'"),
            ("site,node,seeds\ns1,a,hq\n", "fleet.csv:2: 'hq' is not HOST:PORT"),
            ("site,node\ns1\n", "fleet.csv:2: expected 2 fields, found 1"),
        ] {
            let refused = try batch(table)
            #expect(refused.code == 1 && refused.errors.contains(message), "\(refused.errors)")
        }
        // Nothing was made before all was found good.
        #expect(!FileManager.default.fileExists(atPath: out))
        let table = "site,node,central,groups,seeds\nhq,c,yes,,\ns1,a,,big new,hq:7374 hq2:7374\n"
        #expect(try batch(table).errors.contains("tickets written to \(out): 2"))
        #expect(try batch(table + "s1,b,,,\n").errors.contains("tickets written to \(out): 1"))
        #expect(try batch(table).code == 0)
        let ticket = "\(out)/s1/a.ticket"
        let mode = try FileManager.default.attributesOfItem(atPath: ticket)[.posixPermissions]
        #expect(mode as? Int == 0o600)
        let joined = try Programs.run("meshctl", ["join", ticket, "--data", "\(scratch.path)/a"])
        #expect(joined.code == 0 && joined.output.contains("a joined 'm' at s1"))
    }

    @Test func `asks the server of the context in use`() throws {
        let node = try Node()
        let environment = ["XDG_CONFIG_HOME": node.scratch.path]
        func ctl(_ words: String...) throws -> Programs.Result {
            try Programs.run("meshctl", words, environment: environment)
        }
        #expect(try ctl("status").code == 69)
        #expect(try ctl("context", "add", "hq", "--url", node.base).code == 0)
        #expect(try ctl("status").code == 69)
        #expect(try ctl("status", "--context", "hq").output.contains("centre"))
        #expect(try ctl("context", "use", "hq").code == 0)
        #expect(try ctl("status").output.contains("centre"))
        #expect(try ctl("context", "list").output.contains("*  hq     \(node.base)"))
        #expect(try ctl("status", "--context", "local").code == 69)
        #expect(try ctl("status", "--context", "hq", "--url", node.base).code == 64)
        #expect(try ctl("context", "use", "elsewhere").code == 4)
        #expect(try ctl("context", "add", "x", "--url", "hq").code == 64)
        // Who names a server's directory means that server.
        let named = environment.merging(["MESH_DATA": "/nowhere"]) { $1 }
        #expect(try Programs.run("meshctl", ["status"], environment: named).code == 69)
        #expect(try ctl("context", "remove", "hq").code == 0)
        #expect(try ctl("status").code == 69)
    }
}

@Suite struct `A server in service` {
    @Test
    func
        `reads its settings anew when it is told to, and goes on with the old ones where they are wrong`()
        throws
    {
        let folder = try Scratch()
        let file = try folder.file("mesh.yaml", "http:\n  origins: [http://one.example]\n")
        let node = try Node(in: folder, options: ["--config", file])
        func allows(_ origin: String) throws -> Bool {
            try node.curl("/v1/status", "-i", "-H", "Origin: \(origin)").body.lowercased()
                .contains("access-control-allow-origin: \(origin)")
        }
        #expect(try allows("http://one.example"))
        #expect(try !allows("http://two.example"))
        let pid = node.pid
        for round in 1...3 {
            _ = try folder.file("mesh.yaml", "http:\n  origin: [http://two.example]\n")
            Glibc.kill(pid, SIGHUP)
            #expect(eventually { node.laterLog.count(of: "settings_wrong") == round })
            #expect(try allows("http://one.example"))
            _ = try folder.file("mesh.yaml", "http:\n  origins: [http://two.example]\n")
            Glibc.kill(pid, SIGHUP)
            #expect(try eventually { try allows("http://two.example") })
            _ = try folder.file("mesh.yaml", "http:\n  origins: [http://one.example]\n")
            Glibc.kill(pid, SIGHUP)
            #expect(try eventually { try allows("http://one.example") })
        }
        #expect(node.isRunning && node.pid == pid)
        #expect(node.stop() < 6)
    }

    @Test func `does not end where nobody takes what it says`() throws {
        let node = try Node()
        node.kill()
        let port = Ports.next()
        let script = """
            cd \(Programs.build)
            ./meshd --data \(node.data) --http-listen 127.0.0.1:\(port) --mesh-listen 127.0.0.1:0 --log-level debug \
              --discovery-enabled false --store-volatile 2>/dev/full >/dev/null & server=$!
            for _ in $(seq 100); do curl -sf http://127.0.0.1:\(port)/healthz && break; sleep 0.1; done
            kill $server; wait $server; echo "ended $?"
            ./meshctl context list >/dev/full; echo "full $?"
            (./meshctl context list; echo "cut $?" >&2) | true
            """
        let result = try Programs.run("/bin/bash", ["-c", script])
        #expect(result.output == "ok\nended 0\nfull 1\n", "\(result)")
        #expect(result.errors.contains("cannot write") && !result.errors.contains("Fatal"))
    }

    @Test func `tells monitoring how it is, what it answered and how each site is`() throws {
        let centre = try Node()
        let shop = try Node("till", site: "s1", joining: centre)
        #expect(try centre.curl("/v1/records/nothing/a").status == 404)
        for line in [
            "mesh_ready 1", "mesh_trouble{code=\"disk_full\"} 0",
            "mesh_site_servers_alive{site=\"s1\"} 1", "mesh_site_behind_records{site=\"s1\"} 0",
            "mesh_events_total{event=\"link_revoked\"} 0",
            "mesh_events_total{event=\"http_body_over_limit\"} 0",
            "mesh_http_requests_total{class=\"4xx\"} 1",
            "mesh_http_requests_total{class=\"5xx\"} 0",
        ] {
            let isTold = try eventually {
                try centre.curl("/metrics").body.split(separator: "\n").contains { $0 == line }
            }
            #expect(isTold, "\(line)")
        }
        shop.kill()
        #expect(
            try eventually {
                try centre.curl("/metrics").body.contains("mesh_site_servers_alive{site=\"s1\"} 0")
            })
    }

    @Test func `shows its figures to monitors on a port of their own, and nothing else`() throws {
        let port = Ports.next()
        let node = try Node(options: ["--metrics-listen", "127.0.0.1:\(port)"])
        defer { withExtendedLifetime(node) {} }
        func ask(_ path: String, _ more: String...) throws -> Programs.Result {
            let url = "http://127.0.0.1:\(port)\(path)"
            return try Programs.run(
                "/usr/bin/curl",
                ["-s", "-w", "%{http_code}", "-H", "Host: any.example", url] + more)
        }
        #expect(try ask("/metrics").output.contains("mesh_ready 1"))
        #expect(try ask("/readyz").output.hasSuffix("200"))
        for path in ["/v1/status", "/v1/records/menu/a", "/content/x", "/v1/peers"] {
            #expect(try ask(path).output.hasSuffix("404"), "\(path)")
        }
        #expect(try ask("/metrics", "-X", "PUT", "-d", "1").output.hasSuffix("405"))
    }

    @Test func `writes lines with codes, and of each part as many as is asked for`() throws {
        let options = ["--log-level", "error", "--log-parts", "links=info", "--log-format", "json"]
        let centre = try Node()
        let shop = try Node("till", site: "s1", joining: centre, options: options)
        defer { withExtendedLifetime(shop) {} }
        var lines: [Substring] = []
        let isTold = try eventually {
            lines = try Programs.ctl(centre, "ask", "till", "logs").output.split(separator: "\n")
            return lines.contains { $0.contains(#""code":"link_up""#) }
        }
        #expect(isTold, "\(lines)")
        #expect(lines.allSatisfy { $0.contains(#""level":"info""#) && $0.contains(#"Z"}"#) })
        let wrong = try Programs.run("meshd", ["--check", "--log-parts", "link=info"])
        #expect(wrong.code == 64 && wrong.errors.contains("log.parts: 'link=info'"))
    }
}
