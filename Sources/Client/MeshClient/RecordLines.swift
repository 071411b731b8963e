// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// A page of a list as NDJSON, with each line as `MeshJSON.encode` would write its `RecordView`.
///
/// Servers write the same bytes, plus the member `value`. So the records are copied undecoded.
package struct RecordLines: Sendable {
    package private(set) var bytes: [UInt8] = []
    package private(set) var count: Int = 0
    package private(set) var countOfType: Int = 0
    /// The key to give as `after` for the next page; nil at the end.
    package private(set) var next: String?

    /// Fetches the page that `NodeClient.list` would.
    package init(
        of namespace: String, after: String?, site: String?, counting type: String,
        at node: NodeClient
    ) async throws {
        var path: String = "/v1/records/\(Path.escape(namespace))?limit=500"
        if let after { path += "&after=\(Path.escape(after))" }
        if let site { path += "&site=\(Path.escape(site))" }
        try await self.init(page: node.connection.perform(APICall(path: path)).body, counting: type)
    }

    /// - Parameter type: The media type of the records that `countOfType` counts.
    package init(page: [UInt8], counting type: String) throws {
        let typeMember: [UInt8] = Array("\"content_type\":\"\(type)\"".utf8)
        var hasRecords: Bool = false
        bytes.reserveCapacity(page.count)
        try page.withUnsafeBufferPointer { buffer in
            var json = CompactJSON(bytes: buffer)
            try json.eachItem(between: "{", "}") { json in
                if json.skip("\"records\":") {
                    hasRecords = true
                    try json.eachItem(between: "[", "]") { try copyRecord(&$0, typeMember) }
                } else if json.skip("\"next\":") {
                    next = try MeshJSON.decode(String?.self, from: Data(json.item()))
                } else {
                    _ = try json.item()
                }
            }
        }
        guard hasRecords else { throw CompactJSON.failure }
    }

    private mutating func copyRecord(_ json: inout CompactJSON, _ typeMember: [UInt8]) throws {
        var start: Int = json.offset
        try json.eachItem(between: "{", "}") { json in
            if try json.item().elementsEqual(typeMember) { countOfType += 1 }
            let copied: UnsafeBufferPointer<UInt8> = json.bytes(from: start)
            guard json.skip(",\"value\":") else { return }
            bytes += copied
            _ = try json.item()
            start = json.offset
        }
        bytes += json.bytes(from: start)
        bytes.append(UInt8(ascii: "\n"))
        count += 1
    }
}

/// Finds the members and elements of JSON that has no white space between them. It refuses
/// unescaped control characters, and validates nothing else. `StrictJSON` would refuse a page whose
/// values are nested to its limit.
private struct CompactJSON {
    static var failure: ClientError { .unexpected("the response is not a page of records") }

    let bytes: UnsafeBufferPointer<UInt8>
    var offset: Int = 0

    func bytes(from start: Int) -> UnsafeBufferPointer<UInt8> {
        UnsafeBufferPointer(rebasing: bytes[start..<offset])
    }

    /// Consumes the text if it comes next.
    mutating func skip(_ text: StaticString) -> Bool {
        guard text.withUTF8Buffer({ bytes[offset...].starts(with: $0) }) else { return false }
        offset += text.utf8CodeUnitCount
        return true
    }

    mutating func eachItem(
        between open: StaticString, _ close: StaticString, read: (inout CompactJSON) throws -> Void
    ) throws {
        guard skip(open) else { throw Self.failure }
        if skip(close) { return }
        repeat { try read(&self) } while skip(",")
        guard skip(close) else { throw Self.failure }
    }

    /// Consumes the rest of the current member or element.
    mutating func item() throws -> UnsafeBufferPointer<UInt8> {
        let start: Int = offset
        var depth: Int = 0
        while offset < bytes.count, bytes[offset] >= 0x20 {
            switch bytes[offset] {
            case UInt8(ascii: "\""): offset = try closingQuote()
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: ","): if depth == 0 { return bytes(from: start) }
            case UInt8(ascii: "}"), UInt8(ascii: "]"):
                if depth == 0 { return bytes(from: start) }
                depth -= 1
            default: break
            }
            offset += 1
        }
        throw Self.failure
    }

    private func closingQuote() throws -> Int {
        var index: Int = JSONText.endOfPlainText(in: bytes, from: offset + 1)
        while index < bytes.count, bytes[index] >= 0x20 {
            if bytes[index] == UInt8(ascii: "\"") { return index }
            guard index + 1 < bytes.count, bytes[index + 1] >= 0x20 else { break }
            index = JSONText.endOfPlainText(in: bytes, from: index + 2)
        }
        throw Self.failure
    }
}
