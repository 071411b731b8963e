// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics

/// A CloudEvent in the structured JSON format, or in the binary mode of a broker's binding.
struct Envelope {
    private static let natsPrefix = "ce-"
    /// The prefixes of attributes in the headers of NATS, Kafka, AMQP (which has two) and MQTT.
    private static let prefixes = [natsPrefix, "ce_", "cloudevents_", "cloudevents:", ""]

    let source: String
    let type: CloudEventType?
    /// A hash of the source and the id, which is equal for all copies of the event in either mode.
    /// It is nil for an empty id, which would make all events of a source look like duplicates.
    let dedupID: String?
    private let attributes: [String: String]
    /// Nil in binary mode.
    private let object: JSONObject?

    private init?(attributes: [String: String], object: JSONObject?) {
        guard attributes["specversion"] == "1.0", let source = attributes["source"],
            let type = attributes["type"], let id = attributes["id"]
        else { return nil }
        (self.source, self.attributes, self.object) = (source, attributes, object)
        self.type = CloudEventType(rawValue: type)
        dedupID = id.isEmpty ? nil : Fingerprint.of([source, id])
    }

    /// Recognizes an event by its content, because not every broker keeps the content type.
    init?(structured object: JSONObject) {
        guard object.members["specversion"] != nil else { return nil }
        let members = object.members.filter { $0.key != "data" && $0.key != "data_base64" }
        self.init(attributes: members.compactMapValues(JSONObject.scalar(of:)), object: object)
    }

    init?(headers: [String: String]) {
        guard let prefix = Self.prefixes.first(where: { headers[$0 + "specversion"] != nil })
        else { return nil }
        var attributes: [String: String] = [:]
        for (name, value) in headers where name.hasPrefix(prefix) {
            attributes[String(name.dropFirst(prefix.count))] =
                prefix == Self.natsPrefix ? value.percentDecoded ?? value : value
        }
        self.init(attributes: attributes, object: nil)
    }

    /// Whether a sink of the mesh `source` published this body. It checks only the first bytes, so
    /// unlike a full parse it works at any nesting depth of the data.
    static func isEvent(_ body: [UInt8], from source: String) -> Bool {
        let head = String(decoding: body.prefix(256), as: UTF8.self)
        return head.hasPrefix(#"{"specversion":"1.0","id":""#)
            && head.contains(#","source":"\#(source)"#)
    }

    /// The message that the event carries. Its subject becomes the key, and its attributes
    /// become headers.
    func unwrap(_ outer: Message) throws(BridgeError) -> Message {
        var message = outer
        let subject = attributes["subject"].map { Array($0.utf8) }
        if let object {
            let contentType = attributes["datacontenttype"] ?? "application/json"
            message.replaceBody(with: try data(of: object, contentType: contentType))
            (message.id, message.contentType) = (dedupID ?? outer.id, contentType)
            message.key = subject ?? outer.key
            message.headers.merge(attributes) { _, attribute in attribute }
        } else {
            // Prefer the broker's id and key to the event's: existing record keys may contain them.
            if type == .deleted { message.replaceBody(with: nil) }
            (message.id, message.key) = (outer.id ?? dedupID, outer.key ?? subject)
            message.contentType = outer.contentType ?? attributes["datacontenttype"]
            message.headers.merge(attributes) { header, _ in header }
        }
        return message
    }

    private func data(of object: JSONObject, contentType: String) throws(BridgeError) -> [UInt8]? {
        if let base64 = object.scalar("data_base64") {
            guard let data = Data(base64Encoded: base64) else {
                throw BridgeError("the CloudEvent's data_base64 is not base64")
            }
            return Array(data)
        }
        if !MediaType.isJSON(contentType), let text = object.scalar("data") {
            return Array(text.utf8)
        }
        return type == .deleted ? nil : object.members["data"] ?? []
    }
}
