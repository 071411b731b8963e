// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication

/// A JSON value whose objects are parsed once, when a merge patch first reaches them.
struct PatchTarget {
    /// Empty if there is no value.
    let bytes: [UInt8]
    private var members: [[UInt8]: PatchTarget]?

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    /// Whether a patch would change the value. Discard the target if so.
    ///
    /// - Parameter byteCount: Grows by what is parsed. The search goes on past a difference, so
    ///   that this also covers the merge that follows.
    mutating func isChanged(by patch: [UInt8], parsing byteCount: inout Int) -> Bool {
        guard Self.isObject(patch) else { return patch != bytes }
        var known: [[UInt8]: PatchTarget] = members.take() ?? split(parsing: &byteCount)
        var differs: Bool = !Self.isObject(bytes)
        for (name, value) in Self.parse(patch, &byteCount) {
            let isMemberChanged: Bool =
                FieldObject.isNull(value)
                ? known[name] != nil
                : known[name, default: PatchTarget([])].isChanged(by: value, parsing: &byteCount)
            if isMemberChanged { differs = true }
        }
        members = known
        return differs
    }

    static func isObject(_ json: [UInt8]) -> Bool { json.first == UInt8(ascii: "{") }

    private func split(parsing byteCount: inout Int) -> [[UInt8]: PatchTarget] {
        var targets: [[UInt8]: PatchTarget] = [:]
        for (name, value) in Self.parse(bytes, &byteCount) { targets[name] = PatchTarget(value) }
        return targets
    }

    private static func parse(_ json: [UInt8], _ byteCount: inout Int) -> [FieldObject.Member] {
        guard isObject(json) else { return [] }
        byteCount += json.count
        return (try? FieldObject.members(of: json)) ?? []
    }
}
