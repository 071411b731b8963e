// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshCore

/// A message from a broker.
package struct Message: Sendable {
    /// A longer body is truncated, and its message blocks the source until an operator skips it.
    package static let bodyBytesMax = 8 << 20

    package var topic: String
    /// The publisher's id, or the message's position in the broker.
    package var id: String?
    /// The Kafka key.
    package var key: [UInt8]?
    package var contentType: String?
    /// The names are in lower case.
    package var headers: [String: String] = [:]
    /// Nil for a Kafka tombstone.
    package private(set) var body: [UInt8]?
    /// The body's length at the broker.
    package var byteCount: Int

    package init(topic: String, body: (some Collection<UInt8>)?) {
        self.topic = topic
        self.body = body.map { Array($0.prefix(Self.bodyBytesMax)) }
        byteCount = body?.count ?? 0
    }

    mutating func replaceBody(with part: [UInt8]?) { (body, byteCount) = (part, part?.count ?? 0) }

    /// A hash that is equal for every redelivery of the message.
    package var fingerprint: String {
        let key = key.map { Hex.encode($0) } ?? ""
        let headers = headers.sorted { $0.key < $1.key }.flatMap { [$0.key, $0.value] }
        return Fingerprint.of([topic, id ?? "", key] + headers, body: body ?? [])
    }
}

/// The form in which a dead letter keeps a message. Bytes are text where they are valid UTF-8.
extension Message: Codable {
    private enum CodingKeys: String, CodingKey {
        case topic, id, headers, text, base64, bytes
        case key = "key_base64"
        case contentType = "content_type"
    }

    package init(from decoder: any Decoder) throws {
        let members = try decoder.container(keyedBy: CodingKeys.self)
        topic = try members.decode(String.self, forKey: .topic)
        id = try members.decodeIfPresent(String.self, forKey: .id)
        key = try members.decodeIfPresent(Data.self, forKey: .key).map(Array.init)
        contentType = try members.decodeIfPresent(String.self, forKey: .contentType)
        headers = try members.decode([String: String].self, forKey: .headers)
        byteCount = try members.decode(Int.self, forKey: .bytes)
        body =
            try members.decodeIfPresent(String.self, forKey: .text).map { Array($0.utf8) }
            ?? members.decodeIfPresent(Data.self, forKey: .base64).map(Array.init)
    }

    package func encode(to encoder: any Encoder) throws {
        var members = encoder.container(keyedBy: CodingKeys.self)
        try members.encode(topic, forKey: .topic)
        try members.encodeIfPresent(id, forKey: .id)
        try members.encodeIfPresent(key.map { Data($0) }, forKey: .key)
        try members.encodeIfPresent(contentType, forKey: .contentType)
        try members.encode(headers, forKey: .headers)
        try members.encode(byteCount, forKey: .bytes)
        guard let body else { return }
        if let text = String(validating: body, as: UTF8.self) {
            try members.encode(text, forKey: .text)
        } else {
            try members.encode(Data(body), forKey: .base64)
        }
    }
}
