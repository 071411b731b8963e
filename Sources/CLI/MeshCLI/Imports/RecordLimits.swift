// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshCore
import MeshReplication
import MeshTable

/// Checks a value against those server limits that do not depend on stored data.
struct RecordLimits {
    let mergesByField: Bool

    /// Describes the exceeded limit, if any. `.count` is a counter's value, which has no body.
    func violation(by value: ImportRecord.Value) -> String? {
        switch value {
        case .count: nil
        case .json(let json) where Self.isValidButTooDeep(json): JSONObject.tooDeep
        case .exported(let jsonBytes)
        where !mergesByField && jsonBytes.count <= Record.bodyBytesMax: nil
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
        // A short body cannot exceed the field limits. A non-object is left to the server.
        guard mergesByField, body.count > nameMax, let fields = try? FieldObject.members(of: body)
        else { return nil }
        guard fields.count <= countMax else {
            return
                "the row has \(fields.count) fields; the limit in a fields namespace is \(countMax)"
        }
        return fields.first { $0.name.count > nameMax }.map {
            "the field name \($0.name[...].quoted) has \($0.name.count) bytes; the limit is \(nameMax)"
        }
    }

    private static func isValidButTooDeep(_ json: [UInt8]) -> Bool {
        let bracketCount: Int = json.count { $0 == UInt8(ascii: "{") || $0 == UInt8(ascii: "[") }
        guard bracketCount > JSONObject.depthMax else { return false }
        // If only the check with the depth limit fails, the nesting is the only fault.
        return (try? StrictJSON.check(json, depth: JSONObject.depthMax)) == nil
            && (try? StrictJSON.check(json)) != nil
    }
}

extension ImportRecord.Value {
    /// The bytes that a server would store; nil for a counter or an exported row without a value.
    var body: [UInt8]? {
        switch self {
        case .count: return nil
        case .json(let json): return json
        // A row from `meshctl export` is held as bare JSON members, such as `"text":"tea"`.
        case .exported(let jsonBytes):
            let json: [UInt8] = [UInt8(ascii: "{")] + jsonBytes + [UInt8(ascii: "}")]
            guard let object = try? JSONObject(json, line: 0) else { return nil }
            if let text = object.string("text") { return Array(text.utf8) }
            guard let base64 = object.string("base64") else { return object["value"] }
            return Data(base64Encoded: base64).map { Array($0) }
        }
    }
}
