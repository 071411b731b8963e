// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import MeshClient

@Suite struct SilenceRuleTests {
    /// Runs a request that never progresses. Its server answers probes until it dies.
    private func end(limit: Duration, serverDies death: Duration) -> Duration {
        let rule = SilenceRule(timeout: .seconds(4), limit: limit)
        var now: Duration = .zero
        var lastHeard: Duration = .seconds(-60)
        while true {
            let (verdict, next) = rule.verdict(requestSilence: now, serverSilence: now - lastHeard)
            if verdict == .giveUp { return now }
            if verdict == .probe, now < death { lastHeard = now }
            now += next
        }
    }

    @Test func `a dead server is left one timeout after its last sign of life`() {
        #expect(end(limit: .seconds(30), serverDies: .zero) == .seconds(4))
        #expect(end(limit: .seconds(30), serverDies: .seconds(7)) == .seconds(10))
    }

    @Test func `a server that answers only probes is left at the limit`() {
        #expect(end(limit: .seconds(31), serverDies: .seconds(99)) == .seconds(31))
    }

    @Test func `a limit never shortens the timeout`() {
        #expect(end(limit: .seconds(1), serverDies: .seconds(99)) == .seconds(4))
    }
}

@Suite struct TypedResultTests {
    @Test func `an expired scan starts again a limited number of times`() async {
        var query = RecordQuery("orders")
        query.scan = true
        var starts: Int = 0
        await #expect(throws: Problem.self) {
            try await query.finalResult { body in
                guard String(decoding: body, as: UTF8.self).contains(#""scan":true"#) else {
                    throw Problem(.preconditionFailed, "the scan has expired")
                }
                starts += 1
                return Array(#"{"records":[],"scan":{"read":1,"resume":"ab"}}"#.utf8)
            }
        }
        #expect(starts == 4)
    }

    @Test func `only an optional type admits a match without a value`() throws {
        let json: [UInt8] = Array(#"{"records":[{"key":"a","etag":"1"}]}"#.utf8)
        #expect(try QueryResult<Int?>(json: json).records.map(\.value) == [nil])
        #expect(throws: DecodingError.self) { try QueryResult<Int>(json: json) }
    }

    @Test func `a batch keeps the names in its values`() throws {
        var write = BatchWrite(op: "patch", key: "a")
        write.value = try JSONTree(encoding: ["tableNumber": 4])
        let json = String(decoding: try MeshJSON.encode(write), as: UTF8.self)
        #expect(json == #"{"key":"a","op":"patch","value":{"tableNumber":4}}"#)
    }

    @Test func `a JSON tree keeps every type and all digits`() throws {
        let json = Data(#"[9007199254740993,1.5,1,true,null,"1",{"a":[]}]"#.utf8)
        #expect(try JSONEncoder().encode(JSONDecoder().decode(JSONTree.self, from: json)) == json)
    }
}
