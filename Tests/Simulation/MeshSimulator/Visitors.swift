// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshEngine
internal import MeshOracle
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// Hundreds of honest writers of one key. Each is a server with its own certificate that has signed
/// one commit; none has an engine, so they cost a run little.
extension Simulation {
    func visit(_ node: SimulatedNode, count: Int) {
        guard let store = node.store, let policy = Apps.namespaces["notes"] else { return }
        do {
            let (key, mesh) = (try RecordKey("k/0"), node.identity.root.meshID)
            for number in 0..<count {
                let name = "\(node.name)-visitor-\(number)"
                let visitor = trust.identity(name, site: name, isCentral: false, seeds: [])
                let id = apps.oracle.write(
                    Apps.cell(Apps.notes, key), .register, isDeletion: false, saw: [],
                    on: node.index)
                let record = Record(
                    kind: .put, stamp: HybridTime(1), key: key, context: .empty, contentType: "",
                    body: Array("w\(id)".utf8)
                ).encoded
                let author = Author(node: visitor.certificate.node, life: Life(1))
                let commit = Commit(
                    signing: [record], ids: [Record.id(of: record, in: mesh)], scope: Apps.notes,
                    author: author, first: 1, previous: .zero,
                    policy: policy.id(for: "notes", in: mesh), key: visitor.nodeKey, mesh: mesh)
                let message = CommitsMessage(
                    scope: Apps.notes, author: author, after: 0, through: 1, commits: [commit])
                try store.keep(visitor.certificate)
                store.ingest([ReceivedCommits(message)]) { _ in }
                apps.oracle.acknowledge(id)
            }
            collect(node, store)
        } catch { failed(node, error) }
    }

    func markManyWriters(in inputs: [Input]) {
        for case .committed(let messages) in inputs {
            for bytes in messages.flatMap(\.commits).flatMap(\.records) {
                let seen = (try? Record(decoding: bytes))?.context.dots ?? []
                if Set(seen.map(\.author.node)).count > 200 { mark(.manyWriters) }
            }
        }
    }
}
