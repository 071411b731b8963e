// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshQuery

/// The JSON Schemas of namespaces.
struct SchemaSection: FleetSection {
    private let client: NodeClient
    private let namespaces: Set<String>
    private var schemas: [String: [UInt8]] = [:]

    init?(observing mesh: ManagedMesh) async throws {
        guard let client = mesh.client else { return nil }
        self.client = client
        namespaces = Set(
            try await client.applicationNamespaces().filter { $0.dropped != true }.map(\.name))
        for name in namespaces {
            do { schemas[name] = try await client.schema(of: name) } catch let problem as Problem
                where problem.status == 404
            { continue }
        }
    }

    func export(into file: inout FleetFile) {
        for (name, schema) in schemas { file.namespaces[name]?.schema = schema }
    }

    func steps(toward file: FleetFile) async throws -> [FleetStep] {
        var steps: [FleetStep] = []
        for (name, namespace) in file.namespaces.sortedByKey {
            let subjects: [String] = ["schema \(name)"]
            switch (schemas[name], namespace.schema) {
            case (nil, nil): continue
            case (let old?, let new?) where try ValueSchema.areEqual(old, new): continue
            case (_?, nil):
                steps.append(
                    FleetStep(.remove, subjects, names: subjects) {
                        try await client.removeSchema(of: name)
                    })
            case (let old, let new?):
                let risks: [String] = try await risks(new, of: name, line: namespace.line)
                steps.append(
                    FleetStep(old == nil ? .add : .change, subjects, risks: risks) {
                        try await client.define(schema: new, of: name)
                    })
            }
        }
        return steps
    }

    private func risks(_ document: [UInt8], of name: String, line: Int) async throws -> [String] {
        let schema: ValueSchema
        do throws(QueryError) { schema = try ValueSchema(decoding: document) } catch {
            throw FleetFileError("the schema of '\(name)': \(error)", line: line)
        }
        guard namespaces.contains(name) else { return [] }
        return try await SchemaTrial.risks(of: schema, in: name, at: client)
    }
}
