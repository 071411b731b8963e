// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The limits of namespaces that merge JSON objects field by field. See the article `FieldsFormat`.
package enum FieldSpecification {
    /// The maximum length of a field's name in UTF-8.
    package static let nameBytesMax = 255
    /// The nesting limit of a field's value. The enclosing object takes one level.
    package static let depthMax = StrictJSON.depthMax - 1
    /// The most fields that a server lets a write give a key, including tombstones of fields.
    package static let fieldsMax = 512

    /// Whether a record is valid in such a namespace. A record for the whole key has no body. One
    /// for a field has a UTF-8 name and, unless it is a tombstone, a JSON body.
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
