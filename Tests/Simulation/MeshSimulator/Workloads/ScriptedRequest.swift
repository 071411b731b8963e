// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// A request for given keys.
package enum ScriptedRequest: Sendable, Equatable {
    /// One batch gives each key a new value, increments it, or sets its field `a`.
    case put(namespace: String, keys: [String])
    /// One batch saves a key of each namespace as it is shown, except for one field of an object.
    case resave(namespaces: [String], key: String, changing: String?)
}

/// Turns a `ScriptedRequest` into writes, and records them in the history.
struct ScriptedRequestBuilder {
    let model: ClientModel
    let node: SimulatedNode
    let store: Store

    /// Returns nil if the server lacks the namespace, or has nothing that it would leave unchanged.
    func prepare(_ request: ScriptedRequest) throws -> ClientModel.Prepared? {
        switch request {
        case .put(let namespace, let keys):
            guard let policy = try store.reader.policies.current(of: namespace) else { return nil }
            let scope: Scope = policy.scope(of: namespace, site: node.site)
            return try put(keys.map { try RecordKey($0) }, in: scope, merge: policy.merge)
        case .resave(let namespaces, let key, let field):
            let shares: [ClientModel.Prepared] = try namespaces.compactMap {
                try resave(key, in: $0, changing: field)
            }
            guard let first = shares.first, shares.count == namespaces.count else { return nil }
            var batch: WriteRequest = first.request
            batch.others = shares.dropFirst().map { $0.request.first }
            batch.skipsUnchanged = shares.contains { $0.request.skipsUnchanged }
            return ClientModel.Prepared(
                request: batch, parts: shares.flatMap { $0.parts }, allowsFailover: false,
                hasCondition: false)
        }
    }

    private func resave(_ key: String, in namespace: String, changing field: String?) throws
        -> ClientModel.Prepared?
    {
        // A corrupt server may store a value again, under an ID that the oracle has used.
        guard !node.isCorrupt, let policy = try store.reader.policies.current(of: namespace)
        else { return nil }
        let scope: Scope = policy.scope(of: namespace, site: node.site)
        guard let state = try store.reader.get(RecordKey(key), in: scope) else { return nil }
        guard state.value != nil else { return deleteAgain(state, in: scope) }
        guard policy.merge == .fields else { return resaveValue(state, in: scope) }
        return resaveObject(state, in: scope, changing: field)
    }

    private func put(_ keys: [RecordKey], in scope: Scope, merge: MergeKind) throws
        -> ClientModel.Prepared
    {
        var writes: [Write] = []
        var parts: [[ClientModel.Prepared.Part]] = []
        for key in keys {
            let cell: Oracle.Cell =
                merge == .fields
                ? ClientModel.cell(scope, key, field: "a") : ClientModel.cell(scope, key)
            let shown = model.visibleWrites(
                try store.reader.get(key, in: scope), of: key, in: scope)
            let kind: Oracle.Kind = merge == .log || merge == .counter ? .log : .register
            let part: ClientModel.Prepared.Part = record(cell, kind, saw: shown[cell] ?? [])
            parts.append([part])
            switch merge {
            case .register, .log: writes.append(Write(.put, key, body: Array("w\(part.id)".utf8)))
            case .fields: writes.append(Write(.patch(Array("{\"a\":\"w\(part.id)\"}".utf8)), key))
            case .counter:
                let bit: Int = model.increments[cell, default: []].count
                model.increments[cell, default: []].append(part.id)
                writes.append(Write(.increment(1 << Int64(bit)), key))
            }
        }
        return model.prepare(writes, parts, in: scope, isIdempotent: true)
    }

    private func deleteAgain(_ state: KeyState, in scope: Scope) -> ClientModel.Prepared? {
        guard state.stored.allSatisfy({ $0.record.kind == .delete }) else { return nil }
        return model.prepare(
            [Write(.delete, state.key, body: [])], [[]], in: scope, isIdempotent: false)
    }

    /// A server skips a put only over its own version. Any other put is an ordinary write.
    private func resaveValue(_ state: KeyState, in scope: Scope) -> ClientModel.Prepared? {
        guard state.stored.count == 1, let version = state.value, version.merge == .register,
            version.dot.author == store.reader.author
        else { return nil }
        var request = WriteRequest(
            scope: scope, writes: [Write(.put, state.key, body: version.record.body)])
        request.skipsUnchanged = true
        return ClientModel.Prepared(
            request: request, parts: [[]], allowsFailover: false, hasCondition: false)
    }

    /// A put rewrites a field that has siblings, so such a field gets a new value too.
    private func resaveObject(_ state: KeyState, in scope: Scope, changing changed: String?)
        -> ClientModel.Prepared
    {
        let shown = model.visibleWrites(state, of: state.key, in: scope)
        var members: [String] = []
        var parts: [ClientModel.Prepared.Part] = []
        for field in ClientModel.fields {
            let cell: Oracle.Cell = ClientModel.cell(scope, state.key, field: field)
            let name = Array(field.utf8)
            var id: Oracle.WriteID? = shown[cell]?.first
            if field == changed || state.stored.count(where: { $0.record.part == name }) > 1 {
                let part: ClientModel.Prepared.Part = record(
                    cell, .register, saw: shown[cell] ?? [])
                parts.append(part)
                id = part.id
            }
            if let id { members.append("\"\(field)\":\"w\(id)\"") }
        }
        let body = Array("{\(members.joined(separator: ","))}".utf8)
        let write = Write(.put, state.key, contentType: "application/json", body: body)
        return model.prepare([write], [parts], in: scope, isIdempotent: false)
    }

    private func record(_ cell: Oracle.Cell, _ kind: Oracle.Kind, saw: [Oracle.WriteID])
        -> ClientModel.Prepared.Part
    {
        model.history.observe(cell, shows: saw, at: node)
        let id: Oracle.WriteID = model.history.oracle.write(
            cell, kind, isDeletion: false, saw: saw, on: node.index)
        return ClientModel.Prepared.Part(cell: cell, id: id)
    }
}
