// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// Answers that are made shorter for their way.
@Suite(.serialized) struct `A long answer` {
    @Test func `comes as short as its client takes it, and says the same`() throws {
        let node = try Node.withMenu()
        let rows = (0..<400).map { "dish/\($0),a soup of the day with bread" }
        let file = try node.scratch.file("menu.csv", "key,value\n" + rows.joined(separator: "\n"))
        #expect(try Programs.ctl(node, "import", "menu", file, "--key", "key").code == 0)
        for accept in [[], ["-H", "Accept: application/x-ndjson"]] {
            let path = "/v1/records/menu?limit=400"
            let plain = try node.curl(path, accept)
            #expect(plain.body.utf8.count > 40_000)
            for coding in ["gzip", "zstd"] {
                let asked = accept + ["-H", "Accept-Encoding: \(coding)"]
                #expect(try node.curl(path, asked + ["--compressed"]).body == plain.body)
                let head = try node.curl(path, asked + ["-i", "-o", "\(file).\(coding)"])
                #expect(head.status == 200)
                let short = try Data(contentsOf: URL(fileURLWithPath: "\(file).\(coding)"))
                #expect(short.count < plain.body.utf8.count / 5)
                #expect(short.range(of: Data("Content-Encoding: \(coding)\r\n".utf8)) != nil)
                #expect(short.range(of: Data("Vary: Accept-Encoding\r\n".utf8)) != nil)
            }
            let refused = try node.curl(path, accept + ["-i", "-H", "Accept-Encoding: gzip;q=0"])
            #expect(!refused.body.contains("Content-Encoding"))
        }
        // What is short, or named by its bytes, stays as it is.
        let short = ["-i", "-H", "Accept-Encoding: gzip"]
        #expect(try !node.curl("/v1/records/menu?limit=1", short).body.contains("Content-Encoding"))
        #expect(try !node.curl("/client.js", short).body.contains("Content-Encoding"))
    }

    @Test func `of content is its shorter form, where one was published`() throws {
        let stage = try PublishingStage()
        let text = String(repeating: "let board = 1;\n", count: 4000)
        try stage.write("app.js", text)
        try Programs.run("/bin/sh", ["-c", "gzip -k '\(stage.folder)/app.js'"])
        #expect(try stage.publish().code == 0)
        let path = "/content/menu/app.js"
        #expect(try eventually { try stage.node.curl(path).status == 200 })
        #expect(try stage.node.curl(path).body == text)
        let asked = ["-H", "Accept-Encoding: br, gzip"]
        #expect(try stage.node.curl(path, asked + ["--compressed"]).body == text)
        let head = try stage.node.curl(path, asked + ["-I"]).body
        #expect(head.contains("Content-Encoding: gzip") && head.contains("text/javascript"))
        #expect(head.contains("Vary: Accept-Encoding"))
        // Whoever names a file by its tag need never ask again.
        let plain = try stage.node.curl(path, "-I").body
        #expect(plain.contains("Cache-Control: no-cache") && !plain.contains("Content-Encoding"))
        let tag = plain.split(separator: "\"")[1]
        #expect(try stage.node.curl("\(path)?hash=\(tag)", "-I").body.contains("immutable"))
        #expect(try !stage.node.curl("\(path)?hash=other", "-I").body.contains("immutable"))
    }
}
