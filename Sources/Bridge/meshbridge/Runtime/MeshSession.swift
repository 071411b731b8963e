// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBasics
import MeshBridgeCore
import MeshClient
import MeshCore
import Synchronization

/// The bridge's access to the servers of its site, and to its own namespace there.
final class MeshSession: Sendable {
    /// How long a server waits for a write's durability before it responds with 202.
    static let ackWait = "5s"
    /// Keeps a batch of full-sized records within the server's limit.
    private static let batchRecordsMax = 8

    let namespace: String
    private let bridge: String
    private let access: Mutex<(site: SiteClient, token: String?)>
    private let mergeKinds = Mutex<[String: String]>([:])

    init(_ settings: BridgeSettings) throws {
        let token = try settings.mesh.tokenFile.map { try SecretText(path: $0).token() }
        let site = try SiteClient(settings.mesh.urls, token: token, authority: settings.mesh.caFile)
        access = Mutex((site, token))
        namespace = settings.mesh.namespace
        bridge = settings.name
    }

    /// A reload can replace the client, so callers must not keep it across attempts.
    var site: SiteClient { access.withLock { $0.site } }

    func hasToken(of other: MeshSession) -> Bool {
        access.withLock { $0.token } == other.access.withLock { $0.token }
    }

    /// Uses the servers and the token of `other` for all later requests.
    func adopt(_ other: MeshSession) {
        let new = other.access.withLock { $0 }
        access.withLock { $0 = new }
    }

    func identify() async throws -> BridgeIdentity {
        let status = try await site.ask(within: .seconds(6)) { try await $0.status() }
        return BridgeIdentity(
            meshID: status.meshId, site: status.centre ?? status.site, bridge: bridge)
    }

    /// Throws unless these namespaces and the bridge's own exist and are readable.
    func require(_ namespaces: [String]) async throws {
        let policies = try await loadPolicies()
        for name in [namespace] + namespaces where !policies.contains(where: { $0.name == name }) {
            throw BridgeError("the namespace '\(name)' does not exist, or the token cannot read it")
        }
        guard policies.contains(where: { $0.name == namespace && $0.isForBridges }) else {
            throw BridgeError(
                "the namespace '\(namespace)' must have the audience site and the merge kind register"
            )
        }
    }

    /// The namespace's data type, such as `log`. It is nil for a missing or unreadable namespace.
    func mergeKind(of name: String) async throws -> String? {
        if let known = mergeKinds.withLock({ $0[name] }) { return known }
        return try await policy(of: name)?.merge
    }

    /// Nil if the namespace does not exist or is not readable.
    func policy(of name: String) async throws -> NamespaceView? {
        try await loadPolicies().first { $0.name == name }
    }

    private func loadPolicies() async throws -> [NamespaceView] {
        let policies = try await site.ask { try await $0.namespaces() }.namespaces
            .filter { $0.current != false }
        mergeKinds.withLock { for policy in policies { $0[policy.name] = policy.merge } }
        return policies
    }

    /// Reads a key, by default in the bridge's namespace; nil if it has no value.
    func value(_ key: String, in other: String? = nil, site owner: String? = nil) async throws
        -> NodeClient.Value?
    {
        do {
            return try await site.ask { try await $0.value(other ?? namespace, key, site: owner) }
        } catch let problem as Problem where problem.code == ErrorCode.notFound.rawValue {
            return nil
        }
    }

    /// Applies writes to the bridge's namespace in order.
    func write(_ writes: [BatchWrite], ack: String? = nil) async throws {
        for chunk in writes.chunks(of: Self.batchRecordsMax) {
            _ = try await writeBatch(Array(chunk), ack: ack)
        }
    }

    /// Applies writes to the bridge's namespace in one request, and requires their durability.
    func writeBatch(_ writes: [BatchWrite], ack: String?) async throws -> WriteView {
        var options = NodeClient.WriteOptions()
        (options.ack, options.wait) = (ack ?? "local", Self.ackWait)
        let batch = BatchRequest(namespace: namespace, writes: writes)
        let result: WriteView
        do {
            result = try await site.ask { [options] in try await $0.batch(batch, options: options) }
        } catch let problem as Problem where problem.code == ErrorCode.badSite.rawValue {
            // The centre's first write to a namespace must name its site.
            options.site = try await identify().site
            result = try await site.ask { [options] in try await $0.batch(batch, options: options) }
        }
        try result.requireDurable()
        return result
    }

    /// Tests the permission to write a key. No record has the ETag "0", so nothing is written.
    func probeWrite(_ key: String, in namespace: String, site owner: String?) async throws {
        let write = BatchWrite(op: "put", key: key, text: "", ifMatch: "0")
        let batch = BatchRequest(namespace: namespace, site: owner, writes: [write])
        _ = try await site.withShardFailover { try await $0.batch(batch) }
    }
}

extension NamespaceView {
    fileprivate var isForBridges: Bool { audience == "site" && merge == "register" }
}

extension WriteView {
    func requireDurable() throws(BridgeError) {
        guard reached else { throw BridgeError("a write has not reached the durability \(ack)") }
    }
}

extension BatchWrite {
    static func put(_ key: String, _ body: some Collection<UInt8>, type: String? = nil) -> Self {
        BatchWrite(op: "put", key: key, contentType: type, base64: Data(body).base64EncodedString())
    }

    static func put(_ key: String, json value: some Encodable) throws -> Self {
        put(key, try MeshJSON.encode(value), type: "application/json")
    }

    static func delete(_ key: String) -> Self { BatchWrite(op: "delete", key: key) }
}
