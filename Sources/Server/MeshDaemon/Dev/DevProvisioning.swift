// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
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
    let directory: DevDirectory

    /// Creates the mesh unless it exists.
    ///
    /// - Parameter wanted: nil accepts an existing mesh's layout, and gives a new mesh one node.
    func prepare(_ wanted: DevLayout?) async throws -> DevLayout {
        try Sodium.start()
        if try isUnused() { try await create(wanted ?? .oneSite(nodes: 1)) }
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
        let site: String = try DataDirectory(directory.path).identity().certificate.ticket.site
        let layout: DevLayout = site == DevLayout.shop.centre ? .shop : .oneSite(nodes: nodes)
        guard wanted ?? layout == layout else {
            throw SetupError(
                "the mesh in \(directory.path) was created with \(layout.option); use that, or a new directory"
            )
        }
        return layout
    }

    /// A directory that cannot be listed may hold keys, which `create` would overwrite.
    private func isUnused() throws -> Bool {
        do {
            return try FileManager.default.contentsOfDirectory(atPath: directory.path)
                .allSatisfy { $0 == "lost+found" }
        } catch let error as CocoaError where error.code == .fileReadNoSuchFile {
            return true
        } catch {
            throw SetupError("cannot list \(directory.path): \(causeOfFileError(error))")
        }
    }

    private func create(_ layout: DevLayout) async throws {
        let now = UInt64(max(0, Date().timeIntervalSince1970 * 1000))
        let keys = try InitialKeys(name: "dev", roots: 1, threshold: 1, created: now)
        let tickets: [TicketFile] = try layout.servers.map {
            try TicketOrder(site: $0.site, node: $0.name, isCentral: $0.site == layout.centre)
                .issue(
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
        try await writePolicies(of: layout, keys: keys, at: now)
        try DataDirectory.write([], to: directory.marker, mode: 0o600)
    }

    /// Runs before the first start, so that the namespaces exist as soon as the port is open.
    private func writePolicies(of layout: DevLayout, keys: InitialKeys, at now: UInt64) async throws
    {
        let first = DataDirectory(directory.data(of: 1))
        let store = try Store(
            path: first.database, identity: try first.identity(), lock: nil,
            wallMilliseconds: { now })
        defer { store.close() }
        for (name, policy) in layout.namespaces {
            let document = PolicyDocument(
                of: name, policy, ackLevel: .local, created: now, key: keys.enrol,
                mesh: keys.root.meshID)
            let write = Write(
                .put, try NamespacePolicy.key(of: name), contentType: NamespacePolicy.contentType,
                body: document.encoded)
            _ = try await store.writer.write(
                WriteRequest(scope: NamespacePolicy.scope, writes: [write]))
        }
    }
}
