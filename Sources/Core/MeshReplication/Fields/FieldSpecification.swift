// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// What binds the servers of a mesh in a namespace of fields: the article `FieldsFormat`.
package enum FieldSpecification {
    /// Longest name of a field, in bytes of UTF-8.
    package static let nameBytesMax = 255
    /// Deepest nesting of a field's value: one less than an object of fields may have.
    package static let depthMax = StrictJSON.depthMax - 1
    /// Most fields of a key that one server lets it have, removed ones that are remembered
    /// included.
    package static let fieldsMax = 512

    /// Whether a record may stand in such a namespace: the key as a whole, which has no value of
    /// its own, or a field with a value that is JSON.
    package static func admits(_ record: Record) -> Bool {
        if record.part.isEmpty { return record.body.isEmpty }
        guard String(validating: record.part, as: UTF8.self) != nil else { return false }
        if record.kind == .delete { return true }
        do throws(StrictJSON.Failure) {
            try StrictJSON.check(record.body, depth: depthMax)
            return true
        } catch { return false }
    }
}
