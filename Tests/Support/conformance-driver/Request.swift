// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshClient

/// One line of the driver's input. See Tests/System/Conformance/README.md.
struct Request {
    struct Malformed: Error {
        let member: String
    }

    private let members: [String: Any]

    init(_ line: String) throws {
        members = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any] ?? [:]
    }

    func optional<Value>(_ name: String) -> Value? { members[name].flatMap { $0 as? Value } }

    func required<Value>(_ name: String) throws -> Value {
        guard let value: Value = optional(name) else { throw Malformed(member: name) }
        return value
    }

    var options: NodeClient.WriteOptions {
        var options: NodeClient.WriteOptions = NodeClient.WriteOptions()
        options.ack = optional("ack")
        options.wait = optional("wait")
        options.ttl = optional("ttl")
        options.series = optional("series")
        let match: String? = optional("match")
        options.ifMatch = match?.filter { $0 != "\"" }
        return options
    }

    /// A `BatchWrite` holds JSON as text.
    func batch() throws -> BatchRequest {
        var writes: [[String: Any]] = try required("writes")
        for index in writes.indices {
            guard let value = writes[index].removeValue(forKey: "value") else { continue }
            writes[index]["text"] = String(decoding: try encodeJSON(value), as: UTF8.self)
            writes[index]["content_type"] = "application/json"
        }
        return try MeshJSON.decode(BatchRequest.self, from: try encodeJSON(["writes": writes]))
    }
}

func encodeJSON(_ value: Any) throws -> Data {
    try JSONSerialization.data(withJSONObject: value, options: [.sortedKeys, .fragmentsAllowed])
}
