// SPDX-License-Identifier: Apache-2.0

#if TLS
    import Foundation
    import Testing

    /// HTTP over TLS, asked by curl and by `meshctl`.
    @Suite(.serialized) struct `A server with a certificate` {
        private func certificate(_ node: Node, host: String = "127.0.0.1") throws {
            let made = try Programs.run(
                "meshctl",
                [
                    "site", "certificate", "hq", "--keys", "\(node.scratch.path)/keys", "--host",
                    host, "--out", node.scratch.path,
                ])
            #expect(made.code == 0, "\(made.errors)")
        }

        private func secure() throws -> (Node, authority: String) {
            let node = try Node.withMenu()
            try certificate(node)
            _ = node.stop()
            node.options = [
                "--http-tls-certificate", "\(node.scratch.path)/hq.crt", "--http-tls-key",
                "\(node.scratch.path)/hq.key",
            ]
            try node.start()
            return (node, "\(node.scratch.path)/keys/tls.crt")
        }

        private func curl(_ node: Node, _ path: String, _ words: String...) throws -> String {
            let url = "https://127.0.0.1:\(node.port)\(path)"
            return try Programs.run("/usr/bin/curl", ["-sS", "--max-time", "20"] + words + [url])
                .output
        }

        @Test func `serves records, pages and long files, and nobody who asks in the clear`() throws
        {
            let (node, authority) = try secure()
            let put = ["-X", "PUT", "--json", "{}"]
            _ = try Programs.run(
                "/usr/bin/curl",
                ["-sS", "--cacert", authority] + put
                    + ["https://localhost:\(node.port)/v1/records/menu/soup"])
            #expect(try curl(node, "/v1/records/menu/soup", "--cacert", authority) == "{}")
            #expect(try node.curl("/healthz").status == 0)
            let length = 3_000_000
            let bytes = Data((0..<length).map { UInt8(truncatingIfNeeded: $0 &* $0 >> 7) })
            let folder = "\(node.scratch.path)/pages"
            try FileManager.default.createDirectory(
                atPath: folder, withIntermediateDirectories: true)
            try bytes.write(to: URL(fileURLWithPath: "\(folder)/film"))
            let published = try Programs.ctl(
                node, "content", "publish", "film", folder, "--keys", "\(node.scratch.path)/keys")
            #expect(published.code == 0, "\(published.errors)")
            let got = "\(node.scratch.path)/film"
            #expect(
                try eventually {
                    _ = try curl(node, "/content/film/film", "--cacert", authority, "-o", got)
                    return try Data(contentsOf: URL(fileURLWithPath: got)) == bytes
                })
        }

        @Test func `is asked by meshctl only where its authority is believed`() throws {
            let (node, authority) = try secure()
            func ask(_ host: String, _ words: String...) throws -> (code: Int32, errors: String) {
                let asked = try Programs.run(
                    "meshctl", ["digest", "--url", "https://\(host):\(node.port)"] + words)
                return (asked.code, asked.errors)
            }
            #expect(try ask("127.0.0.1", "--authority", authority).code == 0)
            #expect(try ask("localhost", "--authority", authority).code == 0)
            let stranger = try ask("127.0.0.1")
            #expect(stranger.code == 69 && stranger.errors.contains("not signed by a trusted CA"))
            let other = try ask("[::ffff:127.0.0.1]", "--authority", authority)
            #expect(other.code == 69 && other.errors.contains("for a different host"))
        }

        @Test func `takes a new one as it runs, and none that is broken`() throws {
            let (node, authority) = try secure()
            func names() throws -> String {
                try curl(node, "/healthz", "--cacert", authority, "-v", "--stderr", "-")
            }
            #expect(try names().contains("ok"))
            let key = "\(node.scratch.path)/hq.key"
            let whole = try Data(contentsOf: URL(fileURLWithPath: key))
            try Data("no key".utf8).write(to: URL(fileURLWithPath: key))
            #expect(try names().contains("ok"))
            try whole.write(to: URL(fileURLWithPath: key))
            try certificate(node, host: "127.0.0.9")
            // The new one has the same names for this host.
            #expect(try names().contains("ok"))
            let shown = try Programs.run(
                "/bin/sh",
                [
                    "-c",
                    "openssl s_client -connect 127.0.0.1:\(node.port) </dev/null 2>/dev/null"
                        + " | openssl x509 -noout -ext subjectAltName",
                ]
            ).output
            #expect(shown.contains("127.0.0.9"))
        }

        @Test func `does not start with half a certificate`() throws {
            let node = try Node()
            _ = node.stop()
            for (words, said) in [
                (["--http-tls-key", "x"], "http.tls.certificate and http.tls.key"),
                (
                    ["--http-tls-key", "x", "--http-tls-certificate", "y"],
                    "cannot read a PEM certificate from y"
                ),
            ] {
                let refused = try Programs.run("meshd", ["--data", node.data] + words)
                #expect(refused.code != 0 && refused.errors.contains(said), "\(refused.errors)")
            }
        }
    }
#endif
