// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// One JSON record for each server in the `_status` scope of its site. Methods read the database.
struct StatusRecords<Value: Codable & Equatable & Sendable>: Sendable {
    let writer: StoreWriter
    let prefix: String
    /// The value of a server that has written none, or one that this version cannot read.
    let empty: Value

    private var store: StoreReader { writer.reader }
    private var scope: Scope { CopyCodec.statusScope(at: store.site) }

    var own: Value { get throws { try value(of: store.identity.certificate.node, at: store.site) } }

    /// False only if no record of this site matches, regardless of its author.
    func mayContain(where matches: (Value) -> Bool) throws -> Bool {
        let limit: Int = 256
        let states = try store.list(scope, prefix: Array(prefix.utf8), after: nil, limit: limit)
        return states.count == limit
            || states.flatMap(\.versions).map(decode).contains(where: matches)
    }

    /// Versions that other servers wrote to a server's key are ignored.
    func value(of node: NodeID, at site: String) throws -> Value {
        let versions: [StoredVersion] =
            try store.get(key(of: node), in: CopyCodec.statusScope(at: site))?.versions ?? []
        return versions.filter { $0.dot.author.node == node }
            .max { $0.record.stamp < $1.record.stamp }
            .map(decode) ?? empty
    }

    /// Writes this server's record, unless it is unchanged.
    func publish(_ value: Value) async throws {
        guard try own != value else { return }
        let write = Write(
            .put, try key(of: store.identity.certificate.node), contentType: "application/json",
            body: Array(try MeshJSON.encode(value)))
        try await writer.write([write], in: scope)
    }

    /// Calls `step` at once, after a change of this site's records or of the fleet, and at each
    /// heartbeat of the hub, until the task is cancelled.
    ///
    /// - Parameter step: returns whether it must be called again soon.
    func follow(
        _ hub: ChangeHub, on clock: any NodeClock,
        subscribed: (ChangeSubscription) -> Void = { _ in }, step: () async -> Bool
    ) async {
        let interest: ChangeInterest = .records(
            namespaces: [scope.namespace], sites: [store.site], prefix: Array(prefix.utf8))
        // This fails only if the node is stopping.
        guard let subscription: ChangeSubscription = try? hub.subscribe(to: interest) else {
            return
        }
        subscribed(subscription)
        subscription.wake()
        for await _ in subscription.wakeups {
            if await step() { subscription.wake() }
            do { try await clock.sleep(for: .milliseconds(250)) } catch { return }
        }
    }

    private func decode(_ version: StoredVersion) -> Value {
        (try? MeshJSON.decode(Value.self, from: Data(version.record.body))) ?? empty
    }

    private func key(of node: NodeID) throws -> RecordKey { try RecordKey("\(prefix)\(node)") }
}

extension StatusRecords<SettingsReceipt> {
    init(_ writer: StoreWriter) {
        self.init(writer: writer, prefix: "settings/", empty: SettingsReceipt())
    }
}

extension NodeSnapshot {
    /// The members that have neither left nor been revoked.
    var currentMembers: [Member] {
        members.values.filter { !$0.isFormer }
    }
}
