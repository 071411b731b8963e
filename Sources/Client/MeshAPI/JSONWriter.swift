// SPDX-License-Identifier: Apache-2.0

/// Writes JSON directly into bytes, for responses that are sent thousands of times a second.
///
/// The output must equal that of `MeshJSON.encode`: members are sorted by name and in snake case,
/// and slashes are not escaped.
public struct JSONWriter: Sendable {
    /// What was written so far, in UTF-8.
    public private(set) var bytes: [UInt8] = []
    private var isFirst = true

    /// Creates an empty writer.
    public init() { bytes.reserveCapacity(224) }

    /// Ends a line of NDJSON.
    public mutating func endLine() {
        bytes.append(UInt8(ascii: "\n"))
        isFirst = true
    }

    mutating func object(_ members: (inout JSONWriter) -> Void) {
        bytes.append(UInt8(ascii: "{"))
        isFirst = true
        members(&self)
        bytes.append(UInt8(ascii: "}"))
        isFirst = false
    }

    mutating func array<T>(
        _ name: StaticString, _ items: [T], item: (inout JSONWriter, T) -> Void
    ) {
        begin(name)
        bytes.append(UInt8(ascii: "["))
        isFirst = true
        for value in items {
            separate()
            item(&self, value)
        }
        bytes.append(UInt8(ascii: "]"))
        isFirst = false
    }

    mutating func nested(_ name: StaticString, value: (inout JSONWriter) -> Void) {
        begin(name)
        value(&self)
    }

    mutating func dictionary<T>(
        _ name: StaticString, _ items: [String: T], item: (inout JSONWriter, T) -> Void
    ) {
        begin(name)
        dictionary(items, item: item)
    }

    mutating func dictionary<T>(_ items: [String: T], item: (inout JSONWriter, T) -> Void) {
        object { writer in
            for (key, value) in items.sorted(by: { $0.key < $1.key }) {
                writer.separate()
                writer.string(key)
                writer.bytes.append(UInt8(ascii: ":"))
                item(&writer, value)
            }
        }
    }

    mutating func member(_ name: StaticString, _ value: String?) {
        guard let value else { return }
        begin(name)
        string(value)
    }

    mutating func member(_ name: StaticString, _ value: (some BinaryInteger)?) {
        guard let value else { return }
        begin(name)
        number(value)
    }

    mutating func member(_ name: StaticString, _ value: Double?) {
        guard let value else { return }
        // JSON cannot represent infinity or NaN.
        guard value.isFinite else { return }
        begin(name)
        let text = value.description
        bytes += Array((text.hasSuffix(".0") ? text.dropLast(2) : text[...]).utf8)
    }

    mutating func member(_ name: StaticString, _ value: Bool?) {
        guard let value else { return }
        begin(name)
        bytes += (value ? "true" : "false").utf8
    }

    /// Embeds valid JSON on one line. Line breaks can only be white space between its tokens.
    mutating func member(_ name: StaticString, json: String?) {
        guard var json else { return }
        begin(name)
        let start = bytes.count
        json.withUTF8 { bytes += $0 }
        guard json.withUTF8({ $0.reduce(UInt8.max, min) < 0x20 }) else { return }
        for index in start..<bytes.count where bytes[index] < 0x20 { bytes[index] = 0x20 }
    }

    mutating func number(_ value: some BinaryInteger) {
        if value < 0 { bytes.append(UInt8(ascii: "-")) }
        appendDigits(of: value.magnitude)
    }

    mutating func null() { bytes += Array("null".utf8) }

    mutating func string(_ value: String) {
        var value = value
        value.withUTF8 { JSONText.append($0, to: &bytes) }
    }

    private mutating func appendDigits(of value: some BinaryInteger) {
        if value >= 10 { appendDigits(of: value / 10) }
        bytes.append(UInt8(ascii: "0") + UInt8(value % 10))
    }

    private mutating func begin(_ name: StaticString) {
        separate()
        bytes.append(UInt8(ascii: "\""))
        name.withUTF8Buffer { bytes += $0 }
        bytes.append(UInt8(ascii: "\""))
        bytes.append(UInt8(ascii: ":"))
    }

    private mutating func separate() {
        if !isFirst { bytes.append(UInt8(ascii: ",")) }
        isFirst = false
    }
}

extension RecordView {
    /// Writes it as `MeshJSON.encode` does.
    public func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("author", author)
            writer.member("base64", base64)
            writer.member("cause", cause)
            writer.member("content_type", contentType)
            writer.member("cursor", cursor)
            writer.member("deleted", deleted)
            writer.member("etag", etag)
            writer.member("expires", expires)
            writer.member("field", field)
            writer.member("id", id)
            writer.member("key", key)
            writer.member("life", life)  // The author's writer generation.
            writer.member("merge", merge)
            if let numbers { writer.array("numbers", numbers) { $1.write(to: &$0) } }
            writer.member("origin", origin)
            writer.member("removal", removal)
            writer.member("scope", scope)
            writer.member("sequence", sequence)
            writer.member("siblings", siblings)
            writer.member("text", text)
            writer.member("twin", twin)  // Whether another log entry has the same key.
            if isJSON { writer.member("value", json: text) }
            writer.member("writer", self.writer)
            writer.member("written_ms", writtenMs)
        }
    }
}

extension RecordsView {
    /// Writes it as `MeshJSON.encode` does.
    public func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("cursor", cursor)
            writer.member("next", next)
            writer.array("records", records) { $1.write(to: &$0) }
            writer.member("v", v)
        }
    }
}

extension PeersView {
    /// Writes it as `MeshJSON.encode` does.
    public func write(to writer: inout JSONWriter) {
        writer.object { writer in
            if let issues { writer.array("issues", issues) { $1.write(to: &$0) } }
            if let missing { writer.array("missing", missing) { $1.write(to: &$0) } }
            writer.member("node", node)
            writer.array("peers", peers) { $1.write(to: &$0) }
            writer.array("trouble", trouble) { $0.string($1) }
            writer.member("v", v)
        }
    }
}

extension PeerView {
    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("behind", behind)
            writer.member("behind_seconds", behindSeconds)
            writer.member("carrier", carrier)
            if let carries { writer.array("carries", carries) { $0.string($1) } }
            writer.member("clock_offset_seconds", clockOffsetSeconds)
            writer.member("content", content)
            writer.member("disk_free_bytes", diskFreeBytes)
            writer.array("groups", groups) { $0.string($1) }
            if let health { writer.nested("health") { health.write(to: &$0) } }
            writer.member("id", id)
            writer.member("interface", interface)
            writer.member("last_round", lastRound)
            writer.member("last_sync_seconds", lastSyncSeconds)
            writer.member("node", node)
            writer.member("path", path)
            writer.member("repaired", repaired)
            writer.member("repaired_seconds", repairedSeconds)
            writer.member("report_seconds", reportSeconds)
            writer.member("role", role)
            writer.member("rtt_seconds", rttSeconds)
            writer.member("site", site)
            writer.member("state", state.rawValue)
            writer.member("state_seconds", stateSeconds)
            if let trouble { writer.array("trouble", trouble) { $0.string($1) } }
            writer.member("unsent", unsent)
            writer.member("unsent_seconds", unsentSeconds)
            writer.member("version", version)
        }
    }
}

extension SitesView {
    /// Writes it as `MeshJSON.encode` does.
    public func write(to writer: inout JSONWriter) {
        writer.object { writer in
            if let missing { writer.array("missing", missing) { $1.write(to: &$0) } }
            writer.member("node", node)
            writer.array("sites", sites) { $1.write(to: &$0) }
            writer.member("v", v)
        }
    }
}

extension SiteView {
    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("alive", alive)
            writer.member("behind", behind)
            writer.member("behind_seconds", behindSeconds)
            writer.member("servers", servers)
            writer.member("site", site)
            writer.member("state", state.rawValue)
            writer.member("state_seconds", stateSeconds)
            writer.array("trouble", trouble) { writer, entry in
                writer.object { writer in
                    writer.member("code", entry.code)
                    writer.member("detail", entry.detail)
                    if let issue = entry.issue { writer.nested("issue") { issue.write(to: &$0) } }
                    writer.member("node", entry.node)
                }
            }
            writer.member("unsent", unsent)
            writer.member("unsent_seconds", unsentSeconds)
            writer.array("versions", versions) { $0.string($1) }
        }
    }
}

extension WriteView {
    /// Writes it as `MeshJSON.encode` does.
    public func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("ack", ack)
            writer.member("ask", ask)
            writer.array("durable_on", durableOn) { $0.string($1) }
            writer.array("etags", etags) { $0.string($1) }
            if let numbers {
                writer.array("numbers", numbers) { writer, number in
                    if let number { number.write(to: &writer) } else { writer.null() }
                }
            }
            writer.member("reached", reached)
            writer.array("sequences", sequences) { $0.number($1) }
            writer.member("v", v)
            if let values {
                writer.array("values", values) { writer, value in
                    if let value { writer.number(value) } else { writer.null() }
                }
            }
            writer.member("warning", warning)
        }
    }
}
