// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshQuery

/// The saved SQL statements.
struct StatementSection: FleetSection {
    private let client: NodeClient
    private let statements: [String: FleetFile.Statement]
    private let indexes: [String: IndexDefinition]

    init?(observing mesh: ManagedMesh) async throws {
        guard let client = mesh.client else { return nil }
        self.client = client
        indexes = try await client.indexDefinitions()
        statements = try await client.statements().statements.reduce(into: [:]) {
            $0[$1.name] = FleetFile.Statement(sql: $1.sql, parameters: $1.parameters)
        }
    }

    func export(into file: inout FleetFile) { file.statements = statements }

    func steps(toward file: FleetFile) -> [FleetStep] {
        let definitions: [FleetStep] = file.statements.sortedByKey.compactMap { name, new in
            let old: FleetFile.Statement? = statements[name]
            if old?.sql == new.sql, old?.parameters == new.parameters { return nil }
            let risks: [String] = FleetReview(file: file, indexes: indexes)
                .risks(replacing: old, with: new, named: name)
            return FleetStep(old == nil ? .add : .change, ["statement \(name)"], risks: risks) {
                try await client.define(
                    StatementView(name: name, sql: new.sql, parameters: new.parameters))
            }
        }
        let surplus: [String] = statements.keys.filter { file.statements[$0] == nil }.sorted()
        return definitions
            + surplus.map { name in
                FleetStep(.remove, ["statement \(name)"], names: ["statement \(name)"]) {
                    try await client.remove(statement: name)
                }
            }
    }
}
