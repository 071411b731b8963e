// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Generates writes to counters and objects, and decodes stored values into the oracle's write IDs.
extension ClientModel {
    /// Each increment sets a bit of its own, and a counter's value has 53 bits.
    private static let incrementsMax = 52
    static let fields: [String] = ["a", "b", "c", "d"]

    // MARK: Reading

    /// Returns the IDs of the writes that a client sees under a key.
    ///
    /// An object has one oracle cell for each field, even if the field has no value.
    func visibleWrites(
        _ state: KeyState?, of key: RecordKey, in scope: Scope
    ) -> [Oracle.Cell: [Oracle.WriteID]] {
        if Self.checkedElsewhere.contains(scope.namespace) { return [:] }
        switch Self.namespaces[scope.namespace]?.merge {
        case .counter:
            let cell = Self.cell(scope, key)
            return [cell: decodeIncrements(of: state?.value?.record.body, in: cell)]
        case .fields:
            return Dictionary(
                Self.fields.map { (Self.cell(scope, key, field: $0), Self.values(state, of: $0)) },
                uniquingKeysWith: { first, _ in first })
        default: return [Self.cell(scope, key): Self.values(state)]
        }
    }

    static func cell(_ scope: Scope, _ key: RecordKey, field: String) -> Oracle.Cell {
        Oracle.Cell(scope: scope.description, key: "\(key).\(field)")
    }

    private static func values(_ state: KeyState?) -> [Oracle.WriteID] {
        (state?.versions ?? []).filter { $0.record.kind == .put }.map { writeID($0.record.body) }
    }

    /// Returns a field's winning value, followed by its siblings.
    private static func values(_ state: KeyState?, of field: String) -> [Oracle.WriteID] {
        let name = Array(field.utf8)
        let object = state?.value.flatMap { try? FieldObject.members(of: $0.record.body) } ?? []
        let siblings = (state?.versions ?? []).filter {
            $0.record.part == name && $0.record.kind == .put
        }
        return (object.filter { $0.name == name }.map(\.value) + siblings.map(\.record.body))
            .map { writeID($0.filter { $0 != UInt8(ascii: "\"") }) }
    }

    /// Parses a value of the form `w<ID>`. Anything else gives -1, which the oracle rejects.
    static func writeID(_ body: [UInt8]) -> Oracle.WriteID {
        let text = String(decoding: body, as: UTF8.self)
        return text.first == "w" ? Int(text.dropFirst()) ?? -1 : -1
    }

    /// Decodes a counter's value into its increments, one for each bit.
    ///
    /// An increment that was applied twice carries into a higher bit, and so appears as one that
    /// was never requested or should not be visible yet.
    private func decodeIncrements(of body: [UInt8]?, in cell: Oracle.Cell) -> [Oracle.WriteID] {
        guard let body else { return [] }
        let text = String(decoding: body, as: UTF8.self)
        let known = increments[cell] ?? []
        guard text.hasPrefix("{\"value\":"), let value = Int64(text.dropFirst(9).dropLast()),
            value >= 0
        else { return [-1] }
        return (0..<63).filter { value >> Int64($0) & 1 == 1 }.map {
            known.indices.contains($0) ? known[$0] : -1
        }
    }

    // MARK: Writing

    func counterRequest(
        _ node: SimulatedNode, _ store: Store, scope: Scope, random: inout SeededGenerator
    ) throws -> Prepared? {
        let count = random.next() % 6 == 0 ? 1 + Int(random.next() % 5) : 1
        var (writes, parts): ([Write], [[Prepared.Part]]) = ([], [])
        for _ in 0..<count {
            let number = random.next() % 3
            // A counter that has used all its bits is succeeded by a new key.
            var (key, cell, suffix) = (
                try RecordKey("n/\(number)"), Self.cell(scope, try RecordKey("n/\(number)")), 0
            )
            while increments[cell, default: []].count >= Self.incrementsMax {
                suffix += 1
                key = try RecordKey("n/\(number)/\(suffix)")
                cell = Self.cell(scope, key)
            }
            let seen =
                visibleWrites(try store.reader.get(key, in: scope), of: key, in: scope)[cell] ?? []
            history.observe(cell, shows: seen, at: node)
            let id = history.oracle.write(cell, .log, isDeletion: false, saw: seen, on: node.index)
            let bit = increments[cell, default: []].count
            increments[cell, default: []].append(id)
            addToSummary("\(node.name) adds \(id) to \(cell), having seen \(seen); ")
            writes.append(Write(.increment(1 << Int64(bit)), key))
            parts.append([Prepared.Part(cell: cell, id: id)])
        }
        return prepare(writes, parts, in: scope, isIdempotent: true)
    }

    /// Generates a request that deletes, replaces or patches an object.
    func objectRequest(
        _ node: SimulatedNode, _ store: Store, scope: Scope, random: inout SeededGenerator
    ) throws -> Prepared? {
        let key = try RecordKey("o/\(random.next() % 4)")
        let state = try store.reader.get(key, in: scope)
        let seen = visibleWrites(state, of: key, in: scope)
        for (cell, values) in seen.sorted(by: { $0.key < $1.key }) {
            history.observe(cell, shows: values, at: node)
        }
        // 0 deletes the object, 1 and 2 replace it, and the rest patch it.
        let operation = random.next() % 8
        if operation == 0, state?.value == nil { return nil }
        var (text, parts): ([String], [Prepared.Part]) = ([], [])
        for field in Self.fields {
            let cell = Self.cell(scope, key, field: field)
            let values = seen[cell] ?? []
            let isSet = operation > 0 && random.next() % 3 == 0
            let isRemoved = operation < 3 ? !isSet : random.next() % 6 == 0 && !isSet
            if operation == 0, values.isEmpty { history.recordDeletion(ofUnseen: cell, at: node) }
            guard isSet || (isRemoved && !values.isEmpty) else { continue }
            let id = history.oracle.write(
                cell, .register, isDeletion: !isSet, saw: values, on: node.index)
            parts.append(Prepared.Part(cell: cell, id: id))
            addToSummary("\(node.name) writes \(id) to \(cell), having seen \(values); ")
            if isSet { text.append("\"\(field)\":\"w\(id)\"") }
            if !isSet, operation >= 3 { text.append("\"\(field)\":null") }
        }
        let body = Array("{\(text.joined(separator: ","))}".utf8)
        let effect: Write.Effect =
            switch operation {
            case 0: .delete
            case 1, 2: .put(contentType: "application/json", body: body)
            default: .patch(body)
            }
        let isIdempotent = random.next() % 3 == 0
        // Only patches are retried at another server, because the fields that a put or a delete
        // touches depend on the server's state.
        return prepare(
            [Write(effect, key)], [parts], in: scope, isIdempotent: isIdempotent,
            allowsFailover: operation >= 3)
    }
}
