// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshCore

/// The members of a JSON object, each as the bytes in which it was written.
struct JSONObject {
    private(set) var members: [String: [UInt8]] = [:]

    /// Nil unless the bytes are a valid JSON object.
    init?(_ bytes: [UInt8]) {
        do {
            var json = try StrictJSON(bytes)
            var names = try json.beginObject()
            while let name = try json.nextMember(&names) { members[name] = try json.raw() }
            try json.end()
        } catch { return nil }
    }

    /// A string, or a number or Boolean as it was written.
    func scalar(_ name: String) -> String? {
        guard let bytes = members[name], var json = try? StrictJSON(bytes) else { return nil }
        switch json.kind {
        case .text: return try? json.text()
        case .number, .bool: return String(decoding: bytes, as: UTF8.self)
        case .object, .array, .null: return nil
        }
    }

    func scalar(at path: some Collection<String>) -> String? {
        guard let name = path.first else { return nil }
        if path.count == 1 { return scalar(name) }
        return members[name].flatMap(JSONObject.init)?.scalar(at: Array(path.dropFirst()))
    }
}

/// A CloudEvent in the structured JSON format.
struct Envelope {
    let source: String
    let type: String
    private let id: String
    private let object: JSONObject

    /// Recognizes an event by its content, because not every broker keeps the content type.
    init?(_ body: [UInt8]) {
        guard let object = JSONObject(body), object.scalar("specversion") == "1.0",
            let source = object.scalar("source"), let type = object.scalar("type"),
            let id = object.scalar("id")
        else { return nil }
        (self.source, self.type, self.id, self.object) = (source, type, id, object)
    }

    /// Whether the body starts as the events of a mesh's sinks do. Unlike a full parse, this works
    /// at any nesting depth of the data.
    static func isEvent(_ body: [UInt8], from source: String) -> Bool {
        let head = String(decoding: body.prefix(256), as: UTF8.self)
        return head.hasPrefix(#"{"specversion":"1.0","id":""#)
            && head.contains(#","source":"\#(source)"#)
    }

    /// The message that the event carries. Its subject becomes the key, and its attributes
    /// become headers.
    func unwrap(_ outer: Message) throws(BridgeError) -> Message {
        let contentType = object.scalar("datacontenttype") ?? "application/json"
        let body: [UInt8]?
        if let base64 = object.scalar("data_base64") {
            guard let data = Data(base64Encoded: base64) else {
                throw BridgeError("the CloudEvent's data_base64 is not base64")
            }
            body = Array(data)
        } else if !MediaType.isJSON(contentType), let text = object.scalar("data") {
            body = Array(text.utf8)
        } else {
            body = type == CloudEventType.deleted.rawValue ? nil : object.members["data"] ?? []
        }
        var message = Message(topic: outer.topic, body: body)
        message.id = Fingerprint.of([source, id])
        message.key = object.scalar("subject").map { Array($0.utf8) } ?? outer.key
        message.contentType = contentType
        message.headers = outer.headers
        for name in object.members.keys where name != "data" && name != "data_base64" {
            message.headers[name] = object.scalar(name)
        }
        return message
    }
}
