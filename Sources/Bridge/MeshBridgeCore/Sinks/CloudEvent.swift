// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshBasics
internal import MeshCore

/// Encodes deliveries as CloudEvents 1.0 in the structured JSON format.
package struct CloudEventEncoder: Sendable {
    package static let contentType = "application/cloudevents+json"

    private let source: String

    package init(_ identity: BridgeIdentity) { source = identity.eventSource }

    package func encode(_ delivery: Delivery) -> [UInt8] {
        let event = delivery.event
        var json: [UInt8] = []
        json.reserveCapacity(640 + ((event.text ?? event.base64)?.utf8.count ?? 0))
        json += #"{"specversion":"1.0""#.utf8
        func begin(_ name: String) {
            json += #",""#.utf8
            json += name.utf8
            json += #"":"#.utf8
        }
        func add(_ name: String, _ value: String?) {
            guard let value else { return }
            begin(name)
            JSONText.append(Array(value.utf8), to: &json)
        }
        add("id", event.id)
        add("source", source + event.scope)
        add("type", CloudEventType(event).rawValue)
        add("subject", event.key)
        add("time", event.writtenMs.flatMap(Timestamp.rfc3339))
        add("partitionkey", delivery.partitionKey)
        add("namespace", event.namespace)
        add("site", event.site)
        add("merge", event.merge)
        add("etag", event.etag)
        add("author", event.author)
        add("life", event.life)  // The writer generation of the author.
        // This is a string, because CloudEvents integers have only 32 bits.
        add("logsequence", event.sequence.map { String($0) })
        add("snapshot", delivery.snapshot)
        if let siblings = event.siblings, siblings > 0 {
            begin("siblings")
            json += String(siblings).utf8
        }
        if event.type == .change, event.deleted != true {
            let type = event.contentType.flatMap { $0.isEmpty ? nil : $0 }
            add("datacontenttype", type ?? "application/octet-stream")
            let body = event.body
            if event.isJSON, (try? StrictJSON.check(body)) != nil {
                begin("data")
                json += body
            } else if let text = event.text, type?.hasPrefix("text/") == true, !event.isJSON {
                add("data", text)
            } else {
                add("data_base64", event.base64 ?? Data(body).base64EncodedString())
            }
        }
        // Encoding cannot fail, because the value has only strings and integers.
        if event.key == nil, let erased = try? event.erased.map({ try MeshJSON.encode($0) }) {
            add("datacontenttype", "application/json")
            begin("data")
            json += erased
        }
        json.append(UInt8(ascii: "}"))
        return json
    }
}

enum CloudEventType: String {
    case appended = "holdfast.entry.appended"
    case updated = "holdfast.record.updated"
    case deleted = "holdfast.record.deleted"
    case reset = "holdfast.scope.reset"
    case complete = "holdfast.scope.complete"
    case retracted = "holdfast.scope.retracted"
    case expired = "holdfast.record.expired"
    case erased = "holdfast.record.erased"
    /// An erasure that lists key hashes. It lacks the `subject` that consumers of `erased` need.
    case erasedByHash = "holdfast.scope.erased"

    init(_ event: FeedEvent) {
        self =
            switch event.type {
            case .change: event.deleted == true ? .deleted : event.isLogEntry ? .appended : .updated
            case .reset: .reset
            case .complete: .complete
            case .retraction: .retracted
            case .expiry: .expired
            case .erasure: event.key == nil ? .erasedByHash : .erased
            }
    }
}

package enum MediaType {
    /// The type without parameters, in lower case.
    static func essence(_ type: String) -> String {
        String(decoding: type.utf8.prefix { $0 != 0x3b && $0 != 0x20 }, as: UTF8.self).lowercased()
    }

    package static func isJSON(_ type: String) -> Bool {
        if type == "application/json" { return true }
        let essence = essence(type)
        return essence.hasSuffix("/json") || essence.hasSuffix("+json")
    }
}

extension FeedEvent {
    /// Whether the value claims to be JSON.
    package var isJSON: Bool { contentType.map(MediaType.isJSON) ?? false }
}

package enum Timestamp {
    /// The start of the year 10000, which RFC 3339 cannot express.
    private static let endMs: UInt64 = 253_402_300_800_000

    /// Formats milliseconds since 1970 in UTC; nil if a writer's clock was absurdly far ahead.
    package static func rfc3339(_ milliseconds: UInt64) -> String? {
        guard milliseconds < endMs else { return nil }
        let time = UTCTime(secondsSince1970: Int(milliseconds / 1000))
        let fields: [(value: Int32, unit: Int32, suffix: Unicode.Scalar)] = [
            (time.year, 1000, "-"), (time.month, 10, "-"), (time.day, 10, "T"),
            (time.hour, 10, ":"), (time.minute, 10, ":"), (time.second, 10, "."),
            (Int32(milliseconds % 1000), 100, "Z"),
        ]
        var text: [UInt8] = []
        text.reserveCapacity(24)
        for var field in fields {
            while field.unit > 0 {
                text.append(UInt8(ascii: "0") + UInt8(field.value / field.unit % 10))
                field.unit /= 10
            }
            text.append(UInt8(ascii: field.suffix))
        }
        return String(decoding: text, as: UTF8.self)
    }
}
