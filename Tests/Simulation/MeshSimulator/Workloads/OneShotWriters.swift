// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshOracle
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// Simulates hundreds of honest servers that write one key concurrently.
///
/// Each has its own certificate and signs one commit, but has no engine, which keeps the run cheap.
struct OneShotWriters {
    let trust: SimulatedTrust
    let servers: Servers
    let history: History

    func write(count: Int, at node: SimulatedNode) {
        guard let store = node.store, let policy = ClientModel.namespaces["notes"] else { return }
        do {
            let (key, mesh) = (try RecordKey("k/0"), node.identity.root.meshID)
            for number in 0..<count {
                let name = "\(node.name)-visitor-\(number)"
                let writer = trust.identity(name, site: name, isCentral: false, seeds: [])
                let id = history.oracle.write(
                    ClientModel.cell(ClientModel.notes, key), .register, isDeletion: false, saw: [],
                    on: node.index)
                let record = Record(
                    kind: .put, stamp: HybridTime(1), key: key, context: .empty, contentType: "",
                    body: Array("w\(id)".utf8)
                ).encoded
                let author = Author(node: writer.certificate.node, generation: WriterGeneration(1))
                let commit = Commit(
                    signing: [record], ids: [Record.id(of: record, in: mesh)],
                    scope: ClientModel.notes,
                    author: author, first: 1, previous: .zero,
                    policy: policy.id(for: "notes", in: mesh), key: writer.nodeKey, mesh: mesh)
                let message = CommitsMessage(
                    scope: ClientModel.notes, author: author, after: 0, through: 1,
                    commits: [commit])
                try store.reader.certificates.add(writer.certificate)
                _ = try waitForStore { store.writer.ingest([ReceivedCommits(message)], done: $0) }?
                    .get()
                history.oracle.acknowledge(id)
            }
            servers.settle(store, at: node)
        } catch { servers.storeFailed(at: node, with: error) }
    }
}
