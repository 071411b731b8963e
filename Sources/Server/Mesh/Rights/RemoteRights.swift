// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// Lets the centre list and release the *rights* of a site's unreachable server: the amounts that
/// only this server may subtract from bounded counters. Another server of that site decides,
/// because the centre cannot tell a dead server from a broken uplink.
extension RemoteInquiries {
    /// Asks another site for the state of its rights. Returns nil for this server's own site.
    package func rights(of site: String) async throws -> Reply? {
        guard isRemote(site) else { return nil }
        return try await ask(.rights, at: site, about: nil)
    }

    /// Asks the site of the dead server `SITE/NAME` to take over its rights. Returns nil if the
    /// request is to be handled locally: it names no other site, or this server is not central.
    package func releaseRights(of server: String) async throws -> Reply? {
        guard Inquiries.maySend(store.identity.certificate), server.contains("/"),
            !server.hasPrefix("\(store.site)/")
        else { return nil }
        let dead: Certificate = try await certificate(of: server)
        // A request that times out must be withdrawn from the site. A separate task ensures that,
        // because it is not cancelled when the client disconnects.
        return try await Task(executorPreference: store.readers) {
            try await self.ask(.releaseRights, at: dead.ticket.site, about: dead.node)
        }.value
    }

    /// Prefers a server that can respond, which needs a working disk.
    private func ableServer(among running: [NodeID]) async -> NodeID? {
        let table: ReportTable = await reports()
        let able: NodeID? = running.first { table.all[$0]?.report.content.hasFailedDisk == false }
        return able ?? running.first
    }

    private func ask(
        _ topic: Inquiry.Topic, at site: String, about subject: NodeID?
    ) async throws -> Reply {
        try Inquiries.requireCentre(store, "can query other sites")
        let servers: [RightsDirectory.Server] = store.rights.directory.servers(of: site)
        if servers.isEmpty { throw MeshError(.notFound, "no site '\(site)' is known here") }
        let running: [NodeID] = servers.filter { $0.state == .alive }.map(\.node)
        if let subject, running.contains(subject) {
            throw MeshError(
                .rightsInUse,
                "that server is running, or was a moment ago; switch it off, and wait until it is listed as away"
            )
        }
        let advice: String = "use 'meshctl rights' or the console at the site"
        guard let node = await ableServer(among: running),
            let target = try store.certificates.latest(of: node)
        else {
            let result: String = subject == nil ? "its rights are unknown" : "nothing was released"
            throw MeshError(.unanswered, "\(site) is offline, so \(result); \(advice)")
        }
        let inquiry = Inquiry(
            number: .random(in: .min ... .max), topic, subject: subject?.description ?? "")
        do {
            return try await exchange(inquiry, with: target)
        } catch let error as MeshError where error.code == .unanswered {
            let result: String =
                subject == nil
                ? ""
                : "; the release may still take effect within five minutes, so keep that server off"
            throw MeshError(
                .unanswered,
                "\(site)/\(target.ticket.node) did not respond: its link is down or slow\(result); try again, or \(advice)"
            )
        }
    }
}
