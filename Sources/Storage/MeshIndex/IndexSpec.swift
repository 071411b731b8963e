// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery
internal import MeshStore

/// What a namespace's tables must index, by its present definition and policy.
struct IndexSpec: Sendable {
    let namespace: String
    let definition: IndexDefinition
    let audience: String

    init(of namespace: String, in store: any IndexSource) throws {
        self.namespace = namespace
        definition = try StoredDefinition.read(namespace, in: store) ?? IndexDefinition(fields: [])
        // Without a policy the audience is "", which matches no scope, so nothing is indexed.
        audience = try store.currentScope(of: namespace).map(IndexTables.audience) ?? ""
    }

    func matches(_ tables: IndexTables?) -> Bool {
        tables?.definition == definition && tables?.audience == audience
    }
}
