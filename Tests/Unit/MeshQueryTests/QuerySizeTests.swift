// SPDX-License-Identifier: Apache-2.0

import MeshQuery
import Testing

@Suite struct `The size of a query` {
    private func refusal(of json: String) -> String? {
        do {
            _ = try QueryReader.query(Array(json.utf8), of: "menu", at: "hq")
            return nil
        } catch { return "\(error)" }
    }

    /// Spreads the parts over two levels, because one level takes only 64.
    private func anyOf(_ parts: [String]) -> String {
        let groups = stride(from: 0, to: parts.count, by: 64).map {
            "{\"$or\":[" + parts[$0...].prefix(64).joined(separator: ",") + "]}"
        }
        return "{\"selector\":{\"$or\":[" + groups.joined(separator: ",") + "]}}"
    }

    @Test func `limits the bytes of a search`() {
        let word = String(repeating: "ä", count: 2048)
        #expect(refusal(of: "{\"text\":\"\(word)\"}") == nil)
        #expect(refusal(of: "{\"text\":\"\(word)a\"}")?.contains("4096 bytes") == true)
    }

    @Test(arguments: [#"{"a":1}"#, "{}"])
    func `limits the conditions of all levels together`(part: String) {
        #expect(refusal(of: anyOf(Array(repeating: part, count: 1024))) == nil)
        let excess = refusal(of: anyOf(Array(repeating: part, count: 1025)))
        #expect(excess?.contains("1024 conditions") == true)
    }

    @Test func `limits the values of all lists together`() {
        let values = Array(repeating: "1", count: 128).joined(separator: ",")
        let parts = Array(repeating: "{\"a\":{\"$in\":[\(values)]}}", count: 128)
        #expect(refusal(of: anyOf(parts)) == nil)
        #expect(refusal(of: anyOf(parts + [#"{"a":1}"#]))?.contains("16384 values") == true)
    }

    @Test func `limits the memory of its expressions, in JSON and in a URL`() throws {
        let part = #"{"a":{"$regex":"x"}}"#
        #expect(refusal(of: anyOf(Array(repeating: part, count: 128))) == nil)
        #expect(refusal(of: anyOf(Array(repeating: part, count: 129)))?.contains("16 MiB") == true)
        func apply(count: Int) throws {
            var query = Query("menu", at: .all)
            let filter: QueryParameters.Parameter = ("a", "match.x")
            try QueryParameters.apply(Array(repeating: filter, count: count), to: &query, nil)
        }
        try apply(count: 128)
        #expect(throws: QueryError.self) { try apply(count: 129) }
    }

    @Test(arguments: ["[ab]{1000}c{24}", #"(?:a\B){512}"#])
    func `limits a match by the text's length times the expression's weight`(text: String) throws {
        let pattern = try Pattern(text)
        try pattern.checkCost(ofTextBytes: 32_768)
        #expect(throws: QueryError.self) { try pattern.checkCost(ofTextBytes: 32_769) }
    }
}
