// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshClient
import MeshCore
import MeshReplication
import MeshTrust

/// Fetches and verifies signed erasures.
struct ErasureDocuments {
    let client: NodeClient
    let root: RootDocument

    /// The valid erasures of a server, or of all partitions if it is one.
    ///
    /// Needs the admin socket if there are any. Throws unless every partition responds.
    func all() async throws -> [Erasure] {
        let status = try await client.status()
        guard status.role == "central", status.centre != nil else {
            let namespaces = status.scopes.compactMap { Scope($0.scope)?.namespace }
            guard namespaces.contains(Erasure.namespace) else { return [] }
            return try await read(client.signedExport(Erasure.namespace))
        }
        guard try await client.erasures().total > 0 else { return [] }
        var erasures: [String: Erasure] = [:]
        for partition in try await client.partitions().partitions.map(\.partition) {
            do {
                let export = try await client.signedExport(Erasure.namespace, partition: partition)
                for erasure in try await read(export) { erasures[erasure.id] = erasure }
            } catch let problem as Problem where problem.status == 404 {
                // None concerns its sites.
                continue
            }
        }
        return Array(erasures.values)
    }

    private func read(_ export: AnswerLines) async throws -> [Erasure] {
        var erasures: [Erasure] = []
        for try await line in export {
            let fields = try MeshJSON.decode([String: String].self, from: Data(line))
            guard fields["kind"] == "commit" else { continue }
            var reader = WireReader(Hex.decode(fields["bytes"] ?? "") ?? [])
            erasures += try Commit(from: &reader).records.compactMap {
                try? Erasure(decoding: Record(decoding: $0).body, root: root)
            }
        }
        return erasures.filter { $0.stands(under: root) }
    }
}
