// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshCore
import MeshReplication
import MeshTable

/// The limits of a server that a value can exceed whatever the server has stored.
struct RecordLimits {
    /// A batch nests each value in an object, an array and another object.
    private static let depthMax: Int = StrictJSON.depthMax - 3

    /// Whether the namespace merges by fields.
    let hasFields: Bool

    /// Names the limit that the value exceeds, if any.
    func violation(by value: ImportRecord.Value) -> String? {
        switch value {
        case .count: nil
        case .json(let json) where Self.isTooDeep(json):
            "the value is nested too deeply; the limit is \(Self.depthMax) levels"
        case .exported(let members) where !hasFields && members.count <= Record.bodyBytesMax: nil
        case .json, .exported: value.body.flatMap(violation(byBody:))
        }
    }

    private func violation(byBody body: [UInt8]) -> String? {
        guard body.count <= Record.bodyBytesMax else {
            return "the value has \(body.count) bytes; the limit is \(Record.bodyBytesMax)"
        }
        let (countMax, nameMax): (Int, Int) = (
            FieldSpecification.fieldsMax, FieldSpecification.nameBytesMax
        )
        // The server reports a value that is not an object.
        guard hasFields, body.count > nameMax, let fields = try? FieldObject.members(of: body)
        else { return nil }
        guard fields.count <= countMax else {
            return
                "the row has \(fields.count) fields; the limit in a fields namespace is \(countMax)"
        }
        return fields.first { $0.name.count > nameMax }.map {
            "the field name \($0.name[...].quoted) has \($0.name.count) bytes; the limit is \(nameMax)"
        }
    }

    private static func isTooDeep(_ json: [UInt8]) -> Bool {
        let openings: Int = json.count { $0 == UInt8(ascii: "{") || $0 == UInt8(ascii: "[") }
        guard openings > depthMax else { return false }
        let nested: [UInt8] = Array("[[[".utf8) + json + Array("]]]".utf8)
        return (try? StrictJSON.check(nested)) == nil && (try? StrictJSON.check(json)) != nil
    }
}

extension ImportRecord.Value {
    private struct Exported: Decodable {
        let text: String?
        let base64: Data?
    }

    /// The bytes that a server would store. Nil for a counter, or an export without them.
    var body: [UInt8]? {
        switch self {
        case .count: return nil
        case .json(let json): return json
        case .exported(let members):
            let value: Exported? = try? JSONDecoder().decode(
                Exported.self, from: Data("{".utf8) + members + "}".utf8)
            return value?.text.map { Array($0.utf8) } ?? value?.base64.map { Array($0) }
        }
    }
}
