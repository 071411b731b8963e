// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshCore
import MeshReplication
import MeshTrust

/// Fetches and verifies erasures: signed orders to remove some keys from every server.
struct ErasureDocuments {
    let partitions: PartitionClients
    let root: RootDocument

    /// The valid erasures at the connected server, or at all shards if the centre is sharded.
    ///
    /// Needs the admin socket if there are any. Throws unless every shard responds.
    func all() async throws -> [Erasure] {
        var erasures: [String: Erasure] = [:]
        for client in partitions.all {
            if client.partition == nil {
                let namespaces = partitions.status.scopes.compactMap { Scope($0.scope)?.namespace }
                guard namespaces.contains(Erasure.namespace) else { continue }
            }
            do {
                let export: ResponseLines = try await client.signedExport(Erasure.namespace)
                for erasure in try await read(export) { erasures[erasure.id] = erasure }
            } catch let problem as Problem where problem.status == 404 {
                // This shard has no erasures.
                continue
            } catch let problem as Problem where problem.status == 403 {
                // Lacking permission is harmless if there are no erasures. Count them only now,
                // because that request is slow: it checks every server's progress.
                guard try await client.erasures().total == 0 else { throw problem }
            }
        }
        return Array(erasures.values)
    }

    private func read(_ export: ResponseLines) async throws -> [Erasure] {
        var erasures: [Erasure] = []
        for try await line in export {
            let fields = try MeshJSON.decode([String: String].self, from: Data(line))
            guard fields["kind"] == "commit" else { continue }
            var reader = WireReader(Hex.decode(fields["bytes"] ?? "") ?? [])
            erasures += try Commit(from: &reader).records.compactMap {
                try? Erasure(decoding: Record(decoding: $0).body, root: root)
            }
        }
        return erasures.filter { $0.isValid(under: root) }
    }
}
