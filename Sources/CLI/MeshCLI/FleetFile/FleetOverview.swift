// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshCore
import MeshCrypto
import MeshTrust

/// The fleet changes (signed updates of groups and seeds) that a server reports, and which members
/// have applied them.
struct FleetOverview {
    typealias Server = FleetChangesView.Server

    /// The groups and seeds that result from all validly signed changes.
    let state: FleetState
    /// As reported by the connected server. No signature covers this list.
    let servers: [Server]
    /// Whether `servers` lacks the sites of an unavailable shard.
    let isPartial: Bool

    /// - Parameter root: from the key directory. Without it, the server's own is used.
    init(_ client: NodeClient, root trusted: RootDocument? = nil) async throws {
        try Sodium.start()
        let view: FleetChangesView
        do { view = try await client.fleetChanges() } catch let problem as Problem
            where problem.status == 404
        {
            throw UnsupportedServer()
        }
        let root: RootDocument
        if let trusted {
            root = trusted
        } else {
            root = try RootDocument(bundle: Hex.decode(try await client.root().document) ?? [])
        }
        let changes = view.changes.compactMap { Hex.decode($0) }
            .compactMap { try? FleetChange(decoding: $0, root: root) }
        state = FleetState(changes.filter { $0.isValid(under: root) })
        servers = view.servers
        isPartial = view.missing != nil
    }

    /// Fetches only `state`, which is empty if the server is too old to support fleet changes.
    static func state(at client: NodeClient, root: RootDocument) async throws -> FleetState {
        do {
            return try await FleetOverview(client.quiet, root: root).state
        } catch is UnsupportedServer {
            return FleetState()
        }
    }

    /// The connected server's version has no fleet changes.
    struct UnsupportedServer: Error, CustomStringConvertible {
        let description = "the connected server is too old to change groups or seeds; upgrade it"
    }

    func edges(of site: String) -> [Server] {
        servers.filter { $0.site == site && !$0.isCentral }
    }

    static func warnOfOld(_ affected: [Server]) {
        let old = affected.filter { !$0.supported }
        guard !old.isEmpty else { return }
        Console.report("! too old to follow this change until upgraded: \(old.names)")
    }
}

extension FleetChangesView.Server {
    var isCentral: Bool { role == "central" }
    var name: String { "\(site)/\(node)" }
}

extension [FleetChangesView.Server] {
    var names: String { map(\.name).joined(separator: ", ") }

    /// Why adding a site to a group would make old servers fall behind; nil if it would not.
    func objection(toGrowing group: String, whoseSitesWrite namespace: String) -> String? {
        let old: Self = filter {
            !$0.supported && ($0.isCentral || $0.ticketGroups.contains(group))
        }
        if old.isEmpty { return nil }
        return
            "until they are upgraded, \(old.names) would reject the new sites' writes to '\(namespace)' and all that depend on them"
    }
}
