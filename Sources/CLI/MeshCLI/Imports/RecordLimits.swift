// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshCore
import MeshQuery
import MeshReplication
import MeshTable

/// Checks a record against those rules of the server that do not depend on stored data.
struct RecordLimits {
    let mergesByField: Bool
    let schema: ValueSchema?

    /// Describes the broken rule, if any.
    ///
    /// - Parameter hasKnownNames: whether a record with the same field names has passed.
    func violation(by record: ImportRecord, hasKnownNames: Bool) -> String? {
        if RecordKey.hasPercentEscape(record.key) {
            return "the key contains a percent escape, such as %2F"
        }
        let checksNames: Bool = mergesByField && !hasKnownNames
        switch record.value {
        case .json(let json) where Self.isValidButTooDeep(json): return JSONObject.tooDeep
        case .exported(let jsonBytes)
        where !checksNames && schema == nil && jsonBytes.count <= Record.bodyBytesMax: return nil
        default: break
        }
        guard let body = record.value.body else { return nil }
        guard body.count <= Record.bodyBytesMax else {
            return "the value has \(body.count) bytes; the limit is \(Record.bodyBytesMax)"
        }
        return (checksNames ? Self.violation(byNamesIn: body) : nil) ?? mismatch(of: body)
    }

    private func mismatch(of body: [UInt8]) -> String? {
        do throws(ValueSchema.Violation) { try schema?.check(body) } catch {
            // The server's version may have other limits, so it decides in that case.
            return error.isLimit ? nil : error.description
        }
        return nil
    }

    private static func violation(byNamesIn body: [UInt8]) -> String? {
        let countMax: Int = FieldSpecification.fieldsMax
        let nameMax: Int = FieldSpecification.nameBytesMax
        // A value that is not an object is left to the server.
        guard let fields = try? FieldObject.members(of: body) else { return nil }
        guard fields.count <= countMax else {
            return
                "the row has \(fields.count) fields; the limit in a fields namespace is \(countMax)"
        }
        if fields.contains(where: { $0.name.isEmpty }) {
            return "a field has no name, which it needs in a fields namespace"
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
