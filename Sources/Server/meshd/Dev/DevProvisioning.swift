// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
internal import MeshIdentity
import MeshReplication
import MeshRules
import MeshSQLite
import MeshSetup
import MeshStore
import MeshTrust

/// Creates the keys, nodes and namespaces of a development mesh.
struct DevProvisioning {
    /// The namespaces that every development mesh starts with.
    static let namespaces: KeyValuePairs<String, NamespacePolicy> = [
        "menu": NamespacePolicy(audience: .all, writers: .central, merge: .register),
        "orders": NamespacePolicy(audience: .site, writers: .site, merge: .log),
        "stock": NamespacePolicy(audience: .site, writers: .site, merge: .counter),
        "products": NamespacePolicy(audience: .all, writers: .central, merge: .fields),
    ]

    let directory: DevDirectory

    /// Creates the mesh unless it exists.
    ///
    /// - Parameter wanted: nil for the size of the existing mesh, or 1.
    /// - Returns: the number of nodes.
    func prepare(nodes wanted: Int?) async throws -> Int {
        if try isUnused() { try await create(nodes: wanted ?? 1) }
        guard directory.exists else {
            throw SetupError(
                "\(directory.path) is not empty and holds no complete development mesh; give --data a new directory"
            )
        }
        guard directory.runningNode == nil else {
            throw SetupError("the development mesh in \(directory.path) is already running")
        }
        let nodes: Int =
            (1...DevDirectory.nodesMax).last { DataDirectory(directory.data(of: $0)).isJoined } ?? 1
        guard wanted ?? nodes == nodes else {
            throw SetupError(
                "the mesh in \(directory.path) was created with --nodes \(nodes); use that, or a new directory"
            )
        }
        return nodes
    }

    /// A directory that cannot be listed may hold keys, which `create` would overwrite.
    private func isUnused() throws -> Bool {
        do {
            return try FileManager.default.contentsOfDirectory(atPath: directory.path)
                .allSatisfy { $0 == "lost+found" }
        } catch CocoaError.fileReadNoSuchFile {
            return true
        } catch {
            throw SetupError("cannot list \(directory.path): \(causeOfFileError(error))")
        }
    }

    private func create(nodes: Int) async throws {
        try Sodium.start()
        let now = UInt64(max(0, Date().timeIntervalSince1970 * 1000))
        let keys = try InitialKeys(name: "dev", roots: 1, threshold: 1, created: now)
        // Central nodes of one site: each can take over every write from another.
        let tickets: [TicketFile] = try (1...nodes).map {
            try TicketOrder(site: "dev", node: DevDirectory.name(of: $0), isCentral: true).issue(
                at: now, root: keys.root, enrol: keys.enrol, secrets: MeshSecrets(keys.secret))
        }
        try makePrivate(directory.path)
        try makePrivate(directory.keys)
        let issued: String = tickets.map { IssuedTicket($0.ticket).line + "\n" }.joined()
        let others: [(name: String, bytes: [UInt8])] = [
            ("root", keys.root.encoded), ("tickets", Array(issued.utf8)),
        ]
        for (name, bytes) in keys.secretFiles + others {
            try DataDirectory.write(bytes, to: "\(directory.keys)/\(name)", mode: 0o600)
        }
        for (node, ticket) in zip(1..., tickets) {
            _ = try DataDirectory(directory.data(of: node)).join(ticket)
        }
        try await writePolicies(keys, at: now)
        try DataDirectory.write([], to: directory.marker, mode: 0o600)
    }

    /// Runs before the first start, so that the namespaces exist as soon as the port is open.
    private func writePolicies(_ keys: InitialKeys, at now: UInt64) async throws {
        let first = DataDirectory(directory.data(of: 1))
        let store = try Store(
            path: first.database, identity: try first.identity(), lock: nil,
            wallMilliseconds: { now })
        defer { store.close() }
        for (name, policy) in Self.namespaces {
            let document = PolicyDocument(
                of: name, policy, acknowledged: .local, created: now, key: keys.enrol,
                mesh: keys.root.meshID)
            let write = Write(
                .put, try NamespacePolicy.key(of: name), contentType: NamespacePolicy.contentType,
                body: document.encoded)
            _ = try await store.write(WriteRequest(scope: NamespacePolicy.scope, writes: [write]))
        }
    }
}
