// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Mesh
internal import MeshAPI
internal import MeshContent
internal import MeshCore
internal import MeshCrypto
internal import MeshDiscovery
internal import MeshEngine
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

extension Routes {
    func digest(_ call: Call) throws -> Response {
        let access = call.access
        let wanted: Scope?
        if let name = call.names.first {
            guard let scope = Scope(name) else {
                throw Problem(.badScope, "'\(name)' is not a scope such as orders@site/s12")
            }
            guard access.mayRead(scope.namespace) else {
                throw Problem.forbidden("the token does not allow \(scope.namespace):r")
            }
            wanted = scope
        } else {
            wanted = nil
        }
        let digests = try store.consult { index in
            try index.scopes().filter {
                (wanted == nil || $0 == wanted) && access.mayRead($0.namespace)
            }.map { scope in
                let trie = try index.trie(of: scope)
                return (scope, trie.root, trie.states.sorted { $0.author < $1.author })
            }
        }
        if let wanted, digests.isEmpty { throw Problem.notFound("\(wanted) is not held here") }
        let views = try digests.map { scope, root, logs in
            DigestView(
                scope: scope.description, root: root.description,
                records: try store.liveCount(in: scope),
                logs: logs.map {
                    LogView(
                        node: $0.author.node.description,
                        life: $0.author.life.description,
                        frontier: $0.frontier)
                })
        }
        return try Self.json(DigestsView(digests: views))
    }

    // MARK: Namespaces

    func namespaces(_ access: Access) throws -> NamespacesView {
        NamespacesView(
            namespaces: try store.policies().filter {
                access.mayRead($0.namespace) || access.mayRead(NamespacePolicy.meshNamespace)
            }.map {
                view(
                    $0.namespace, $0.policy, id: $0.id, isCurrent: $0.isCurrent,
                    document: $0.document)
            })
    }

    private func view(
        _ name: String, _ policy: NamespacePolicy, id: PolicyID? = nil, isCurrent: Bool = true,
        document: PolicyDocument? = nil
    ) -> NamespaceView {
        let id = id ?? policy.id(for: name, in: store.identity.root.meshID)
        return NamespaceView(
            name: name, audience: policy.audience.name, writers: policy.writers.name,
            merge: policy.merge.name, ack: document?.acknowledged.name,
            id: id.description, current: isCurrent,
            document: document.map { Hex.encode($0.encoded) })
    }

    /// An operator's keys are elsewhere; what is brought proves itself, whoever brings it.
    func createNamespace(_ call: Call) async throws -> Response {
        let (request, name) = (call.request, call.name)
        guard Name.isValidNamespace(name), !name.hasPrefix("_") else {
            throw Problem(
                .badNamespace, "'\(name)' is not a name for a namespace: a-z 0-9 _ -")
        }
        let root = store.identity.root
        let bytes = try body(request, upTo: PolicyDocument.byteCountMax)
        let document: PolicyDocument
        do throws(TrustError) {
            document = try PolicyDocument(decoding: bytes, root: root)
        } catch {
            throw Problem(
                .policyRefused, "the policy is not signed by an operator of this mesh: \(error)")
        }
        guard document.stands(under: root) else {
            throw Problem(
                .policyRefused, "the policy is signed by a key that the mesh has retired")
        }
        guard document.namespace == name else {
            throw Problem(
                .badNamespace, "the policy is of '\(document.namespace)', not of '\(name)'")
        }
        if let known = try store.knownPolicies(of: name).first {
            if known.document == document { return try Self.json(view(name, known.policy)) }
            let both = [known.document, document].map(\.encoded)
            guard PolicyDocument.ordered(both, root: root).first == document else {
                throw Problem(
                    .exists,
                    "a newer policy of '\(name)' is known, signed at \(known.document.created) ms since 1970: one of the operators' clocks is wrong"
                )
            }
        }
        let write = Write(
            .put, try NamespacePolicy.key(of: name), contentType: NamespacePolicy.contentType,
            body: document.encoded)
        _ = try await store.write(WriteRequest(scope: NamespacePolicy.scope, writes: [write]))
        return try Self.json(view(name, document.policy), status: .created)
    }

    // MARK: Signed export

    /// Everything of a namespace that this node holds, with all that is needed to verify it.
    func export(namespace: String) throws -> Response {
        let scopes = try store.scopes().filter { $0.namespace == namespace }
        guard !scopes.isEmpty else {
            throw Problem.notFound("nothing of '\(namespace)' is held here")
        }
        let mesh = store.identity.root
        return Response(
            status: .ok, headers: [.contentType: "application/x-ndjson"],
            body: .stream { writer in
                try await writer.write(
                    try Self.line([
                        "kind": "mesh", "id": mesh.meshID.description,
                        "root": Hex.encode(mesh.encoded),
                        "stands": Hex.encode(mesh.honours.encoded),
                    ]))
                var shown: Set<NodeID> = []
                for scope in scopes {
                    let logs = try store.consult { try $0.trie(of: scope) }.states
                    for log in logs.sorted(by: { $0.author < $1.author }) {
                        let author = log.author.node
                        let isNew = shown.insert(author).inserted
                        for card in isNew ? try store.certificates(of: author) : [] {
                            try await writer.write(
                                try Self.line([
                                    "kind": "certificate", "bytes": Hex.encode(card.encoded),
                                ]))
                        }
                        var rest: StreamRequest? = .tail(scope, log.author, after: 0)
                        while let request = rest {
                            let chunk = try store.next(request)
                            for commit in chunk.messages.flatMap(\.commits) {
                                var bytes = WireWriter()
                                commit.encode(to: &bytes)
                                try await writer.write(
                                    try Self.line([
                                        "kind": "commit", "scope": scope.description,
                                        "bytes": Hex.encode(bytes.bytes),
                                    ]))
                            }
                            rest = chunk.rest
                        }
                    }
                }
            })
    }

    private static func line(_ fields: [String: String]) throws -> ByteBuffer {
        ByteBuffer(bytes: try MeshJSON.encode(fields) + [UInt8(ascii: "\n")])
    }
}
