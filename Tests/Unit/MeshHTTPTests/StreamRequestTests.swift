// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import Testing

@testable import MeshHTTP

@Suite struct `A request for several streams` {
    @Test func `keeps the bytes of each query`() throws {
        let query: String = #"{"selector":{"n":9007199254740993}}"#
        let body: String = #"[{"path":"/a"},{"path":"/b","query":\#(query),"last_event_id":"7"}]"#
        let expected: [StreamRequest] = [
            StreamRequest(path: "/a"),
            StreamRequest(path: "/b", query: Array(query.utf8), lastEventID: "7"),
        ]
        #expect(try StreamRequest.all(in: Array(body.utf8)) == expected)
    }

    @Test(arguments: [
        "", "{}", "[{}]", #"[{"path":1}]"#, #"[{"path":"/a","query":null}]"#,
        #"[{"path":"/a","body":{}}]"#, "[] 1",
    ])
    func `is refused if it is malformed`(body: String) {
        #expect(throws: Problem.self) { try StreamRequest.all(in: Array(body.utf8)) }
    }

    @Test func `is refused if it has too many`() {
        let streams = [String](repeating: #"{"path":"/a"}"#, count: StreamRequest.countMax + 1)
        let body: String = "[\(streams.joined(separator: ","))]"
        #expect(throws: Problem.self) { try StreamRequest.all(in: Array(body.utf8)) }
    }
}
