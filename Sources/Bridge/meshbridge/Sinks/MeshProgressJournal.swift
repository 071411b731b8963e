// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Stores a sink's change feed position in the mesh, for targets that cannot store it themselves.
actor MeshProgressJournal {
    private let mesh: MeshSession
    private let prefix: String
    private var journal = RecordJournal()

    init(mesh: MeshSession, keys: ConnectorKeys) {
        self.mesh = mesh
        prefix = keys.progress
    }

    func load() async throws -> FeedProgress {
        journal = try await mesh.site.ask { [mesh, prefix] client in
            var journal = RecordJournal()
            try await client.forEachPage(of: mesh.namespace, prefix: prefix) { records in
                for record in records {
                    try journal.load(
                        key: String(record.key.dropFirst(prefix.count)), value: Array(record.body))
                }
            }
            return journal
        }
        return journal.finishLoading()
    }

    func save(_ update: FeedProgressUpdate, of progress: FeedProgress) async throws {
        var succeeded = false
        defer { journal.finishWriting(succeeded: succeeded) }
        let nonce = String(UInt64.random(in: .min ... .max), radix: 36)
        let records = try journal.records(for: update, of: progress, nonce: nonce)
        try await mesh.write(records.map { .put(prefix + $0.key, $0.value) })
        succeeded = true
    }
}
