// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@Suite struct `An operator of many sites` {
    @Test func `sees which is dark, and since when, also after a restart of the server he asks`()
        throws
    {
        let centre = try Node.withMenu()
        let shop = try Node("till", site: "s1", joining: centre)
        #expect(
            try eventually { try Programs.ctl(centre, "sites").output == "2 sites are healthy\n" })
        #expect(try Programs.ctl(centre, "check", "--fleet").code == 0)
        // What it said is kept once it is gone.
        shop.kill()
        #expect(
            try eventually {
                try Programs.ctl(centre, "check", "--fleet").output.contains("CRITICAL - s1 dark")
            })
        #expect(try Programs.ctl(centre, "put", "menu", "soup", "hot").code == 0)
        // Only the notes show that the report is saved. A reader's lock could make the save fail,
        // so this reads a copy, which is valid if no commit was in progress.
        let (notes, copy) = ("\(centre.data)/mesh.sqlite-notes", "\(centre.scratch.path)/notes")
        let findReport = """
            cp \(notes) \(copy) && [ ! -e \(notes)-journal ] &&
            sqlite3 \(copy) "SELECT 'saved' FROM note WHERE kind = 'report'"
            """
        #expect(try eventually { try Programs.run("/bin/sh", ["-c", findReport]).output != "" })
        centre.kill()
        try centre.start()
        var site = ""
        let isTold = try eventually {
            site = try Programs.ctl(centre, "sites", "s1", "-o", "json").output
            return site.contains("\"state\":\"dark\"") && !site.contains("\"behind\":0,")
                && site.contains("\"behind\":")
        }
        #expect(isTold, "\(site)")
        let sites = try Programs.ctl(centre, "sites")
        #expect(sites.code == 2 && sites.output.hasSuffix("\n1 site is healthy\n"))
        #expect(try Programs.ctl(centre, "sites", "s9").code == 4)
        try shop.start()
        #expect(try eventually { try Programs.ctl(centre, "sites").code == 0 })
    }

    @Test func `hears from a server of another site how it is, by its own words`() throws {
        let centre = try Node()
        let shop = try Node("till", site: "s1", joining: centre)
        #expect(
            try eventually { try Programs.ctl(centre, "sites").output == "2 sites are healthy\n" })
        let status = try Programs.ctl(centre, "ask", "s1/till", "status")
        #expect(status.output.contains("till (edge) at s1"), "\(status.output) \(status.errors)")
        #expect(try Programs.ctl(centre, "ask", "till", "why").output.contains("in_step"))
        #expect(try Programs.ctl(centre, "ask", "till", "why", "nothing").code == 4)
        #expect(
            try Programs.ctl(centre, "ask", "till", "logs", "-o", "json").output.contains("lines"))
        let refused = try Programs.ctl(shop, "ask", "centre", "status")
        #expect(refused.code == 1 && refused.errors.contains("only a central server"))
        shop.kill()
        let silent = try Programs.ctl(centre, "ask", "till")
        #expect(silent.code == 1 && silent.errors.contains("did not respond"))
    }

    @Test func `is told in time that a server hangs, and may name it once for all commands`() throws
    {
        let node = try Node()
        let environment = ["MESH_URL": node.base]
        let alone = try Programs.run("meshctl", ["check"], environment: environment)
        #expect(alone.code == 0 && alone.output.contains("linked=0"))
        let wrong = try Programs.run("meshctl", ["check"], environment: ["MESH_URL": "centre"])
        #expect(wrong.code == 64 && wrong.errors.contains("$MESH_URL"))
        Glibc.kill(node.pid, SIGSTOP)
        defer { Glibc.kill(node.pid, SIGCONT) }
        let began = Date()
        let check = try Programs.ctl(node, "check", "--timeout", "1")
        #expect(check.code == 2 && check.output.hasPrefix("CRITICAL - "))
        #expect(Date().timeIntervalSince(began) < 20)
    }

    @Test func `closes a site that was given up, and only once its servers are gone`() throws {
        let centre = try Node()
        let keys = "\(centre.scratch.path)/keys"
        _ = try Programs.ctl(
            centre, "namespace", "create", "--keys", keys, "menu", "--audience", "all", "--writers",
            "any", "--merge", "register")
        let shop = try Node("till", site: "s1", joining: centre)
        #expect(
            try eventually { try Programs.ctl(centre, "sites").output == "2 sites are healthy\n" })
        func close(_ site: String, _ more: String...) throws -> Programs.Result {
            let words = ["site", "close", site, "--keys", keys, "--data", centre.data] + more
            return try Programs.run("meshctl", words)
        }
        #expect(try close("s9", "--confirm", "s9").code == 4)
        let early = try close("s1", "--confirm", "s1")
        #expect(early.code == 1 && early.errors.contains("s1/till is still reachable"))
        shop.kill()
        #expect(try eventually { try Programs.ctl(centre, "sites").code == 2 })
        // It has written nothing that is here: perhaps the wrong server is asked.
        #expect(try close("s1", "--confirm", "s1").errors.contains("--erase"))
        try shop.start()
        #expect(try eventually { try Programs.ctl(centre, "sites").code == 0 })
        #expect(try eventually { try shop.curl("/v1/records/menu").status == 200 })
        #expect(
            try shop.curl("/v1/records/menu/own", "-X", "PUT", "-d", "1").status == 201)
        #expect(try eventually { try centre.curl("/v1/records/menu/own").status == 200 })
        shop.kill()
        #expect(try eventually { try Programs.ctl(centre, "sites").code == 2 })
        #expect(try close("s1", "--confirm", "s2").errors.contains("nothing was done"))
        let closed = try close("s1", "--confirm", "s1")
        #expect(closed.code == 0 && closed.errors.contains("s1 is closed"), "\(closed)")
        #expect(try Programs.ctl(centre, "sites").output == "1 site is healthy\n")
        let name = try Programs.run("meshctl", ["site", "rename", "s1", "s2"])
        #expect(name.code == 1 && name.errors.contains("a site cannot be renamed"))
    }

    @Test func `retires a namespace, with what all sites have there`() throws {
        let centre = try Node()
        let keys = "\(centre.scratch.path)/keys"
        func namespace(_ words: String...) throws -> Programs.Result {
            try Programs.run(
                "meshctl", ["namespace"] + words + ["--keys", keys, "--data", centre.data])
        }
        #expect(
            try namespace(
                "create", "desk", "--audience", "site", "--writers", "site", "--merge", "register"
            ).code == 0)
        let shop = try Node("till", site: "s1", joining: centre)
        #expect(try eventually { try shop.curl("/v1/records/desk").status == 200 })
        let put = ["-X", "PUT", "-d", "1"]
        #expect(try shop.curl("/v1/records/desk/a", put).status == 201)
        #expect(try eventually { try centre.curl("/v1/records/desk/a?site=s1").status == 200 })
        let retired = try namespace("retire", "desk", "--delete", "--confirm", "desk")
        #expect(retired.code == 0 && retired.errors.contains("from 'desk': 1\n"), "\(retired)")
        #expect(try eventually { try shop.curl("/v1/records/desk/a").status == 404 })
        #expect(try eventually { try shop.curl("/v1/records/desk/b", put).status == 403 })
        #expect(try namespace("retire", "desk", "--confirm", "desk").errors.contains("already"))
        #expect(try Programs.ctl(centre, "namespace", "list").output.contains("nobody"))
    }
}
