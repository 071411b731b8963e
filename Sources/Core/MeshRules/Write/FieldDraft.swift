// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Turns a request's puts and patches of one JSON object into records, one for each changed field.
///
/// Each write sees the result of the previous writes. A record's `part` is a field name, or `[]`
/// for the whole object. A put of the whole object, `RecordContent(.put)`, is the *object marker*.
/// The marker supersedes all earlier fields, and lets an object without fields exist.
struct FieldDraft {
    /// The JSON value of each field, by name.
    private(set) var values: [[UInt8]: [UInt8]] = [:]
    /// The fields that have concurrent versions (siblings).
    private var conflicting: Set<[UInt8]> = []
    /// For each part with live versions, the most entries that its next version vector can have.
    private var contextSizes: [[UInt8]: Int] = [:]
    private var hasObjectMarker = false
    /// Whether the live versions are all tombstones, and one of them is a field's.
    private var hasOnlyRemovals: Bool
    /// The object's time to live; nil if the object is permanent.
    private var lifetime: Lifetime?
    /// Can be true although `lifetime` is nil, if a concurrent write made the object permanent.
    private var hasExpiringValues = false
    /// The fields that patches have left unchanged, so that later ones need not parse them again.
    private var targets: [[UInt8]: PatchTarget] = [:]
    private var mergedBytes: Int = 0

    init(_ versions: [RecordVersion]) {
        let fieldVersions = versions.filter { $0.merge == .fields }
        let shown: [RecordVersion] = Self.withoutHiddenAttempts(fieldVersions)
        let set = FieldSet(shown.map { ($0.record, $0.dot) })
        hasOnlyRemovals =
            fieldVersions.allSatisfy { $0.record.kind == .delete }
            && fieldVersions.contains { !$0.record.part.isEmpty }
        values.reserveCapacity(fieldVersions.count)
        contextSizes.reserveCapacity(fieldVersions.count)
        for (name, field) in set.fields {
            if !field.siblings.isEmpty { conflicting.insert(name) }
            let winner: RecordVersion = shown[field.winner]
            if !name.isEmpty, winner.record.kind == .put { values[name] = winner.record.body }
            if name.isEmpty { hasObjectMarker = winner.record.kind == .put }
        }
        if fieldVersions.contains(where: { $0.record.lifetime != nil }) {
            lifetime = KeyLifetime(fieldVersions.map { StoredVersion($0, at: .beginning) })?.last
            hasExpiringValues =
                lifetime != nil
                || fieldVersions.contains { !$0.record.part.isEmpty && $0.record.lifetime != nil }
            // The stored marker may have an outdated time to live. Treat the marker as absent, so
            // that removing the last field writes a fresh marker.
            if !values.isEmpty { hasObjectMarker = false }
        }
        for version in fieldVersions {
            contextSizes[version.record.part, default: 0] += 1 + version.record.context.dots.count
        }
    }

    /// A write must build on the attempt of a key-only request that readers see.
    private static func withoutHiddenAttempts(_ versions: [RecordVersion]) -> [RecordVersion] {
        guard versions.contains(where: \.record.isKeyOnly) else { return versions }
        let stored: [StoredVersion] = versions.map { StoredVersion($0, at: .beginning) }
        let shown: Set<Dot> = Set(KeyState.distinct(stored).map(\.dot))
        return versions.filter { shown.contains($0.dot) }
    }

    var hasValue: Bool { hasObjectMarker || !values.isEmpty }

    /// What patches have added to `WriteCost.mergedBytes` since the last call.
    mutating func takeMergedBytes() -> Int { exchange(&mergedBytes, with: 0) }

    /// An upper bound of the entries in the next version vector of a field or of the whole object.
    func contextSize(of part: [UInt8]) -> Int {
        part.isEmpty ? contextSizes.values.reduce(0, +) : contextSizes[part] ?? 0
    }

    /// The size of the object as JSON.
    private var byteCount: Int {
        // Each member has two quotes, a colon, and a comma or the closing brace.
        max(2, values.reduce(1) { $0 + $1.key.count + $1.value.count + 4 })
    }

    /// Returns a write's records, with their time to live. If `requested` is nil, a patch keeps the
    /// current time to live and a put clears it.
    mutating func change(
        _ key: RecordKey, to body: [UInt8], isPatch: Bool, lifetime requested: Lifetime?
    ) throws(WriteRefusal) -> [RecordContent] {
        let newLifetime: Lifetime? = requested ?? (isPatch ? lifetime : nil)
        guard newLifetime != nil || hasExpiringValues else {
            return try changeFields(key, to: body, isPatch: isPatch)
        }
        let isLifetimeUnchanged: Bool = requested == nil && newLifetime != nil
        // As in `init`, a marker counts as absent if its time to live may be outdated.
        if !isLifetimeUnchanged { hasObjectMarker = false }
        var writes: [RecordContent] = try changeFields(key, to: body, isPatch: isPatch)
            .map { $0.with(newLifetime) }
        (lifetime, hasExpiringValues) = (newLifetime, newLifetime != nil)
        hasObjectMarker = values.isEmpty
        if isLifetimeUnchanged { return writes }
        // Repeat the unchanged fields with the new time to live, so that the whole object survives
        // a concurrent expiry. `isAutomatic` makes these copies yield to concurrent writes.
        let unchanged: Set<[UInt8]> = Set(values.keys).subtracting(writes.map(\.field))
        for name in unchanged.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            let copy = RecordContent(.put, field: name, body: values[name] ?? [])
            writes.append(copy.with(newLifetime, isAutomatic: true))
        }
        conflicting.subtract(unchanged)
        return writes
    }

    /// Returns a write's records, ignoring the time to live, and applies them.
    private mutating func changeFields(
        _ key: RecordKey, to body: [UInt8], isPatch: Bool
    ) throws(WriteRefusal) -> [RecordContent] {
        let members: [FieldObject.Member] = try Self.members(of: body, key)
        let changes: [RecordContent] = differences(from: members, isPatch: isPatch)
        var next: [[UInt8]: [UInt8]] = values
        if next.isEmpty { next.reserveCapacity(changes.count) }
        for change in changes { next[change.field] = change.kind == .put ? change.body : nil }
        try checkLimits(key, next, after: changes)
        if next.isEmpty, !hasObjectMarker {
            // A new marker supersedes every field, so they need no tombstones.
            removeAllFields(leavingMarker: true)
            return [RecordContent(.put)]
        }
        // A marker would inherit the context of a removed field, and apply it to all fields. A
        // patch would then remove those that have yet to arrive.
        let isNew: Bool = !hasValue && !(isPatch && hasOnlyRemovals)
        let marker: [RecordContent] = isNew ? [RecordContent(.put)] : []
        if isNew { hasObjectMarker = true }
        // Each changed field counts towards `fieldsMax`.
        contextSizes.reserveCapacity(next.count)
        contextSizes.merge(changes.lazy.map { ($0.field, 0) }) { known, _ in known }
        values = next
        if !conflicting.isEmpty { conflicting.subtract(changes.map(\.field)) }
        return marker + changes
    }

    /// Returns the records of the fields that a write changes, in the order of their names. An
    /// unchanged field gets none, so that it does not override a concurrent change.
    private mutating func differences(
        from members: [FieldObject.Member], isPatch: Bool
    ) -> [RecordContent] {
        var changes: [RecordContent] = []
        var knownCount: Int = 0
        for (name, value) in members {
            let old: [UInt8]? = values[name]
            if old != nil { knownCount += 1 }
            var new: [UInt8]? = value
            // A patch is merged into the field, whereas a put replaces it.
            if isPatch { new = FieldObject.isNull(value) ? nil : merged(value, into: name) }
            guard new != old || conflicting.contains(name) else { continue }
            changes.append(RecordContent(new == nil ? .delete : .put, field: name, body: new ?? []))
        }
        if !isPatch, knownCount < values.count || !conflicting.isEmpty {
            let omitted: Set<[UInt8]> = conflicting.union(values.keys)
                .subtracting(members.map(\.name))
            changes += omitted.filter { !$0.isEmpty }.map { RecordContent(.delete, field: $0) }
        }
        return changes.sorted { $0.field.lexicographicallyPrecedes($1.field) }
    }

    mutating func delete() {
        removeAllFields(leavingMarker: false)
        (lifetime, hasExpiringValues) = (nil, false)
    }

    private mutating func removeAllFields(leavingMarker: Bool) {
        let wholeObject: [UInt8] = []
        (values, conflicting) = ([:], [])
        contextSizes = [wholeObject: 0]
        hasObjectMarker = leavingMarker
        hasOnlyRemovals = false
    }

    private static func members(
        of body: [UInt8], _ key: RecordKey
    ) throws(WriteRefusal) -> [FieldObject.Member] {
        let members: [FieldObject.Member]
        do throws(StrictJSON.Failure) { members = try FieldObject.members(of: body) } catch {
            throw .notFields(
                "the value of '\(key)' must be a JSON object: byte \(error.offset): \(error.reason)"
            )
        }
        let nameBytesMax: Int = FieldSpecification.nameBytesMax
        guard members.allSatisfy({ (1...nameBytesMax).contains($0.name.count) }) else {
            throw .notFields("a field name must have 1 to \(nameBytesMax) bytes")
        }
        return members
    }

    /// Applies a merge patch to a field. If that changes nothing, the original bytes are returned.
    private mutating func merged(_ patch: [UInt8], into name: [UInt8]) -> [UInt8] {
        guard PatchTarget.isObject(patch) else { return patch }
        let current: [UInt8] = values[name] ?? []
        var target: PatchTarget = targets.removeValue(forKey: name) ?? PatchTarget(current)
        if target.bytes != current { target = PatchTarget(current) }
        if target.isChanged(by: patch, parsing: &mergedBytes) {
            return FieldObject.merge(patch, into: values[name])
        }
        targets[name] = target
        return current
    }

    private func checkLimits(
        _ key: RecordKey, _ next: [[UInt8]: [UInt8]], after changes: [RecordContent]
    ) throws(WriteRefusal) {
        if let large = changes.first(where: { $0.body.count > Record.bodyBytesMax }) {
            throw .limit(
                "a field of '\(key)' would have \(large.body.count) bytes; the limit is \(Record.bodyBytesMax)"
            )
        }
        var after = self
        after.values = next
        guard after.byteCount <= max(Record.bodyBytesMax, byteCount) else {
            throw .limit(
                "'\(key)' would have \(after.byteCount) bytes; the limit is \(Record.bodyBytesMax)")
        }
        let new = changes.count { $0.kind == .put && contextSizes[$0.field] == nil }
        let count = contextSizes.count { !$0.key.isEmpty } + new
        guard new == 0 || count <= FieldSpecification.fieldsMax else {
            throw .limit(
                """
                '\(key)' would have more than \(FieldSpecification.fieldsMax) fields, including removed ones
                """)
        }
    }
}
