// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshAPI
import MeshBasics
import MeshCore
@testable import MeshHTTPServer
import NIOCore
import NIOHTTP1
import Synchronization
import Testing

/// Tests the API's message handling without a socket: the fast `JSONWriter`, which must produce the
/// same bytes as `Codable`, the strict JSON parser, compression and request targets.
@Suite("Encoding and parsing of HTTP messages")
struct HTTPMessageTests {
    private static let texts = [
        "plain", "a/b \"quoted\" \\ back", "line\nfeed\r\ttab\u{8}\u{c}\u{1}\u{1f}", "süß 🥐 \u{7f}",
        "\u{2028}",
    ]

    @Test("JSONWriter matches the Codable encoding of records and writes", arguments: texts)
    func writerMatchesEncoder(text: String) throws {
        var view = RecordView(
            scope: "menu@all", key: text, contentType: text, body: Array(text.utf8), etag: "e",
            deleted: false, author: "00", sequence: .max, writtenMs: 0, siblings: 2, twin: true,
            cursor: "c-1")
        for base64 in [false, true] {
            if base64 { (view.text, view.base64, view.twin) = (nil, "AP+A", nil) }
            var writer = JSONWriter()
            view.write(to: &writer)
            #expect(writer.bytes == Array(try MeshJSON.encode(view)))
        }
        let page = RecordsView(records: [view, view], next: text)
        var writer = JSONWriter()
        page.write(to: &writer)
        #expect(writer.bytes == Array(try MeshJSON.encode(page)))
        let written = WriteView(
            etags: [text, "b"], sequences: [1, 2], ack: "site:2", reached: false,
            durableOn: [text], ask: "/x")
        writer = JSONWriter()
        written.write(to: &writer)
        #expect(writer.bytes == Array(try MeshJSON.encode(written)))
    }

    @Test("A batch's own encoding matches its Codable encoding", arguments: texts)
    func batchMatchesEncoder(text: String) throws {
        var write = BatchWrite(
            op: "put", namespace: text, key: text, contentType: text, text: text, base64: "AP+/",
            by: .min, floor: 0, ifMatch: text, ifAbsent: false)
        write.value = .object(["zipCode": .array([.number(0.5), .null]), "a": .string(text)])
        write.holder = text
        write.rights = .max
        write.ttl = text
        write.series = text
        // A member that is added to the type must be set above, and so be encoded too.
        #expect(Mirror(reflecting: write).children.allSatisfy { "\($0.value)" != "nil" })
        let writes: [BatchWrite] = [write, BatchWrite(op: "delete", key: text)]
        for batch in [
            BatchRequest(namespace: text, site: text, writes: writes), BatchRequest(writes: []),
        ] {
            #expect(try batch.encoded() == Array(try MeshJSON.encode(batch)))
        }
    }

    @Test func `writes and parses each character at each offset of a block`() throws {
        for code in UInt8.min...UInt8.max {
            for offset in 0...17 {
                var scalars: [Unicode.Scalar] = Array(repeating: "#", count: 17)
                scalars.insert(Unicode.Scalar(code), at: offset)
                let text = String(String.UnicodeScalarView(scalars))
                var json: [UInt8] = []
                JSONText.append(Array(text.utf8), to: &json)
                #expect(json == Array(try MeshJSON.encode(text)))
                var parser = try StrictJSON(json)
                #expect(try parser.text() == text)
                let isPlain: Bool = json.count == text.utf8.count + 2
                #expect(((try? StrictJSON.check(Array("\"\(text)\"".utf8))) != nil) == isPlain)
            }
        }
    }

    @Test(
        "JSONWriter matches the Codable encoding of peers and sites",
        arguments: [nil, 0.0, 3, -0.25, 1e-7, 12_345_678.9, 1e300])
    func fleetMatchesEncoder(seconds: Double?) throws {
        var peer = PeerView(node: "a", id: "00", site: "s", role: "edge", groups: ["g"])
        (peer.stateSeconds, peer.rttSeconds, peer.clockOffsetSeconds) = (seconds, seconds, seconds)
        (peer.lastSyncSeconds, peer.reportSeconds, peer.behindSeconds) = (seconds, seconds, seconds)
        if seconds != nil {
            (peer.behind, peer.trouble, peer.diskFreeBytes) = (7, ["disk_full"], 1 << 40)
            (peer.content, peer.version) = ("ok", "0.1.0")
        }
        (peer.unsent, peer.unsentSeconds) = (seconds.map { _ in 3 }, seconds)
        let issue = IssueView(
            code: "away", subject: "s/a",
            parameters: ["seconds": .number(-3), "reason": .text("7")],
            message: "m", advice: seconds.map { _ in "a" })
        var peers = PeersView(node: "a", peers: [peer, peer], trouble: ["one"])
        peers.issues = seconds.map { _ in [issue, issue] }
        var writer = JSONWriter()
        peers.write(to: &writer)
        #expect(writer.bytes == Array(try MeshJSON.encode(peers)))
        var site = SiteView(
            site: "s", state: .dark, stateSeconds: seconds, servers: 2, alive: 0,
            behind: seconds.map { _ in 1 }, behindSeconds: seconds, versions: ["0.1.0"],
            trouble: [.init(node: "a", code: "away", detail: "it \"left\"")])
        (site.unsent, site.unsentSeconds, site.trouble[0].issue) = (3, seconds, issue)
        let sites = SitesView(node: "a", sites: [site, site])
        writer = JSONWriter()
        sites.write(to: &writer)
        #expect(writer.bytes == Array(try MeshJSON.encode(sites)))
        let read = try MeshJSON.decode(SitesView.self, from: Data(writer.bytes))
        #expect(try MeshJSON.encode(read) == MeshJSON.encode(sites))
        #expect(read.sites.first?.stateSeconds == seconds)
    }

    @Test(
        "Malformed, ambiguous or too deeply nested JSON is rejected",
        arguments: [
            #"{"a":1,"a":2}"#, #"{"a":1,}"#, "[1,]", "[1 2]", "{\"a\" 1}", "01", "1.", "1e", "nul",
            "\"\u{1}\"", #""\x""#, #""\ud800""#, "[", "{", "\"", "", "1 1", "1e999",
            #"{"a":1,"\u0061":2}"#, #"{"\u0061":1,"a":2}"#, #"{"":1,"":2}"#,
            String(repeating: "[", count: 33) + String(repeating: "]", count: 33),
        ])
    func refusesBrokenJSON(text: String) {
        #expect(throws: StrictJSON.Failure.self) { try StrictJSON.check(Array(text.utf8)) }
    }

    @Test(
        "Well-formed JSON is accepted",
        arguments: [
            "{}", "[]", " [ ] ",
            #"{"a":{"b":[1,2.5e-3,-0,true,false,null,"x\n\u00e9\ud83e\udd50"]}}"#,
            #"{"1":1,"2":2,"3":3,"4":4,"5":5,"6":6,"7":7,"8":8,"9":9,"10":10}"#,
            String(repeating: "[", count: 32) + String(repeating: "]", count: 32),
        ])
    func acceptsJSON(text: String) throws { try StrictJSON.check(Array(text.utf8)) }

    @Test("A duplicate member is rejected in a large object too", arguments: 0..<12)
    func rejectsLateDuplicate(number: Int) {
        let members = (0..<12).map { "\"m\($0)\":0" } + ["\"m\(number)\":1"]
        #expect(throws: StrictJSON.Failure.self) {
            try StrictJSON.check(Array("{\(members.joined(separator: ","))}".utf8))
        }
    }

    private func request(_ target: String, _ fields: [(String, String)]) throws -> Request {
        let head = HTTPRequestHead(
            version: .http1_1, method: .GET, uri: target, headers: HTTPHeaders(fields))
        return try Request(head, from: nil, on: ObjectIdentifier(Self.self as AnyObject))
    }

    @Test("A shared response is compressed once for each coding", arguments: [5000, 200_000])
    func sharesCompressedBodies(byteCount: Int) async throws {
        var response = Response(
            status: .ok, body: .bytes(ByteBuffer(repeating: 7, count: byteCount)))
        response.compressedBodies = CompressedBodies()
        for (coding, magic) in [("gzip", 0x1f as UInt8), ("zstd", 0x28)] {
            let request = try request("/", [("Host", "h"), ("Accept-Encoding", coding)])
            let sent = Mutex(ByteBuffer())
            switch response.compressed(for: request).body {
            case .bytes(let buffer): sent.withLock { $0 = buffer }
            case .stream(let produce):
                try await produce(
                    ResponseWriter { part in _ = sent.withLock { $0.writeImmutableBuffer(part) } })
            }
            let first = sent.withLock { $0 }
            #expect(first.readableBytesView.first == magic)
            // A copy with another body must get the cached bytes, which proves the reuse.
            var changed = response
            changed.body = .bytes(ByteBuffer(repeating: 8, count: byteCount))
            let second = changed.compressed(for: request)
            #expect(second.headers[.contentEncoding] == coding)
            if case .bytes(first) = second.body {} else { Issue.record("it was compressed again") }
        }
    }

    @Test("A target is split into path and query, in origin form and absolute form")
    func splitsTargets() throws {
        let relative = try request("/v1/records/a%20b?limit=3&after=x%2Fy", [("Host", "h:1")])
        #expect(relative.path == "/v1/records/a%20b")
        #expect(relative.parameter("limit") == "3")
        #expect(relative.parameter("after") == "x/y")
        #expect(relative.parameter("none") == nil)
        let absolute = try request("http://other:2/v1?q=1", [("Host", "h:1")])
        #expect(absolute.path == "/v1")
        #expect(absolute.authority == "other:2")
        #expect(try request("http://other", [("Host", "h")]).path == "/")
    }

    @Test("A request without a host, or with two, is refused")
    func requiresOneHost() {
        #expect(throws: HTTPFailure.self) { try request("/", []) }
        #expect(throws: HTTPFailure.self) { try request("/", [("Host", "a"), ("host", "b")]) }
    }

    @Test("A target that is too long is refused with its own error")
    func refusesLongTargets() {
        #expect(throws: HTTPFailure.targetTooLong(bytes: 9001)) {
            try request("/" + String(repeating: "x", count: 9000), [("Host", "a")])
        }
    }

    @Test("Percent-decoding rejects malformed escapes")
    func decodesPercent() {
        #expect(PercentEncoding.decode("a%2fb%C3%A9") == Array("a/bé".utf8))
        for text in ["%", "%2", "%zz", "%+1"] { #expect(PercentEncoding.decode(text[...]) == nil) }
    }
}
