// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// What apps write to counters and objects, and how they read what they are shown.
extension Apps {
    /// Increments that a counter can tell apart: its value holds 53 bits.
    private static let incrementsMax = 52
    private static let fields = ["a", "b", "c", "d"]

    // MARK: Reading

    /// What an app reads under a key, each value by the write that made it. An object has a cell
    /// for each field, whether it has a value or not.
    func shown(
        _ state: KeyState?, of key: RecordKey, in scope: Scope
    ) -> [Oracle.Cell: [Oracle.WriteID]] {
        if Self.checkedElsewhere.contains(scope.namespace) { return [:] }
        switch Self.namespaces[scope.namespace]?.merge {
        case .counter:
            let cell = Self.cell(scope, key)
            return [cell: bits(of: state?.value?.record.body, in: cell)]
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
        (state?.versions ?? []).filter { $0.record.kind == .put }.map { number($0.record.body) }
    }

    /// The values of a field: the one in the object, then those beside it.
    private static func values(_ state: KeyState?, of field: String) -> [Oracle.WriteID] {
        let name = Array(field.utf8)
        let object = state?.value.flatMap { try? FieldObject.members(of: $0.record.body) } ?? []
        let beside = (state?.versions ?? []).filter {
            $0.record.part == name && $0.record.kind == .put
        }
        return (object.filter { $0.name == name }.map(\.value) + beside.map(\.record.body))
            .map { number($0.filter { $0 != UInt8(ascii: "\"") }) }
    }

    static func number(_ body: [UInt8]) -> Oracle.WriteID {
        let text = String(decoding: body, as: UTF8.self)
        return text.first == "w" ? Int(text.dropFirst()) ?? -1 : -1
    }

    /// The increments that make up a counter's value. One that counts twice shows as another, which
    /// nobody made, or was not to be there yet.
    private func bits(of body: [UInt8]?, in cell: Oracle.Cell) -> [Oracle.WriteID] {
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

    func increment(
        _ node: SimulatedNode, _ store: Store, scope: Scope, random: inout SeededGenerator
    ) throws -> Prepared? {
        let count = random.next() % 6 == 0 ? 1 + Int(random.next() % 5) : 1
        var (writes, parts): ([Write], [[Prepared.Part]]) = ([], [])
        for _ in 0..<count {
            let number = random.next() % 3
            // A counter that has told as many as it can makes way for the next.
            var (key, cell, generation) = (
                try RecordKey("n/\(number)"), Self.cell(scope, try RecordKey("n/\(number)")), 0
            )
            while increments[cell, default: []].count >= Self.incrementsMax {
                generation += 1
                key = try RecordKey("n/\(number)/\(generation)")
                cell = Self.cell(scope, key)
            }
            let seen = shown(try store.get(key, in: scope), of: key, in: scope)[cell] ?? []
            history.observe(cell, shows: seen, at: node)
            let id = history.oracle.write(cell, .log, isDeletion: false, saw: seen, on: node.index)
            let place = increments[cell, default: []].count
            increments[cell, default: []].append(id)
            narrate("\(node.name) adds \(id) to \(cell), having seen \(seen); ")
            writes.append(Write(.increment(1 << Int64(place)), key))
            parts.append([Prepared.Part(cell: cell, id: id)])
        }
        return prepare(writes, parts, in: scope, isNamed: true)
    }

    /// An app changes fields of an object, puts another in its place, or deletes it.
    func change(
        _ node: SimulatedNode, _ store: Store, scope: Scope, random: inout SeededGenerator
    ) throws -> Prepared? {
        let key = try RecordKey("o/\(random.next() % 4)")
        let state = try store.get(key, in: scope)
        let seen = shown(state, of: key, in: scope)
        for (cell, values) in seen.sorted(by: { $0.key < $1.key }) {
            history.observe(cell, shows: values, at: node)
        }
        let way = random.next() % 8
        if way == 0, state?.value == nil { return nil }
        var (text, parts): ([String], [Prepared.Part]) = ([], [])
        for field in Self.fields {
            let cell = Self.cell(scope, key, field: field)
            let values = seen[cell] ?? []
            let isWanted = way > 0 && random.next() % 3 == 0
            let isGone = way < 3 ? !isWanted : random.next() % 6 == 0 && !isWanted
            if way == 0, values.isEmpty { history.recordDeletion(ofUnseen: cell, at: node) }
            guard isWanted || (isGone && !values.isEmpty) else { continue }
            let id = history.oracle.write(
                cell, .register, isDeletion: !isWanted, saw: values, on: node.index)
            parts.append(Prepared.Part(cell: cell, id: id))
            narrate("\(node.name) writes \(id) to \(cell), having seen \(values); ")
            if isWanted { text.append("\"\(field)\":\"w\(id)\"") }
            if !isWanted, way >= 3 { text.append("\"\(field)\":null") }
        }
        let body = Array("{\(text.joined(separator: ","))}".utf8)
        let effect: Write.Effect =
            switch way {
            case 0: .delete
            case 1, 2: .put(contentType: "application/json", body: body)
            default: .patch(body)
            }
        let isNamed = random.next() % 3 == 0
        // The fields that a put or a deletion touches depend on the server. Patches are retried.
        return prepare(
            [Write(effect, key)], [parts], in: scope, isNamed: isNamed, isForNeighbours: way >= 3)
    }
}
