// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// The object that a patched key would hold once all writes of a request are applied.
package struct PatchResult {
    /// Returns the reason to refuse the request, if there is one. It must be a pure function.
    /// It adds its work to `steps`, which the validators of one request share.
    package typealias Validator = @Sendable ([PatchResult], _ steps: inout Int) -> WriteRefusal?

    package let key: RecordKey
    private let fields: FieldDraft

    /// The object as JSON, with its members in no particular order.
    package var json: [UInt8] { FieldObject.encode(fields.values.map { ($0.key, $0.value) }) }

    /// One result for each key that is patched and not deleted afterwards.
    static func all(of writes: [Write], _ plans: [RecordKey: PlannedKey]) -> [PatchResult] {
        var seen: Set<RecordKey> = []
        return writes.compactMap { write in
            guard case .patch = write.effect, seen.insert(write.key).inserted,
                let fields = plans[write.key]?.fields, fields.hasValue
            else { return nil }
            return PatchResult(key: write.key, fields: fields)
        }
    }
}
