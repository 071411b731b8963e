// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshMembership
package import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Sends requests to other servers as records, and waits for their `InquiryResponder` to reply.
package final class RemoteInquiries: Sendable {
    package typealias Reply = (status: UInt16, body: [UInt8])

    private static let timeout = Duration.seconds(10)
    private static let pollInterval = Duration.milliseconds(50)

    /// This server's own responder, which it calls directly.
    package let responder: InquiryResponder
    private let records: Inquiries
    private let sources: FleetSources
    /// Servers with an open inquiry. A second one would overwrite the first.
    private let busyServers: Mutex<Set<NodeID>> = Mutex([])
    var store: StoreReader { sources.store }

    init(writer: StoreWriter, sources: FleetSources, responder: InquiryResponder) {
        records = Inquiries(writer: writer)
        self.sources = sources
        self.responder = responder
    }

    /// Requests `status`, `why`, `discovery` or `logs` from a server and waits for the reply.
    ///
    /// - Parameter subject: the subject of `why`; this server by default.
    package func ask(_ server: String, topic name: String, subject: String?) async throws -> Reply {
        guard let topic = Inquiry.Topic(name: name) else {
            let topics = Inquiry.Topic.diagnostics.map(\.name).joined(separator: ", ")
            throw MeshError(.badSubject, "unknown question '\(name)'; use one of: \(topics)")
        }
        let own = store.fleetConfig.certificate
        let subject = subject ?? own.ticket.fullName
        guard subject.utf8.count <= 255 else {
            throw MeshError(.badSubject, "the subject is longer than 255 bytes")
        }
        let inquiry = Inquiry(number: .random(in: .min ... .max), topic, subject: subject)
        return try await ask(inquiry, of: try await certificate(of: server))
    }

    package func log(of server: String, _ query: LogQuery) async throws -> Reply {
        let inquiry = try Inquiry(.logPage, arguments: query)
        return try await ask(inquiry, of: try await certificate(of: server))
    }

    /// - Parameter subject: at most 255 bytes.
    package func order(_ topic: Inquiry.Topic, subject: String = "", to server: String)
        async throws -> Reply
    {
        let inquiry = Inquiry(number: .random(in: .min ... .max), topic, subject: subject)
        let target: Certificate = try await certificate(of: server)
        // A separate task withdraws an unanswered request even if the client has disconnected.
        return try await Task(executorPreference: store.readers) {
            try await self.ask(inquiry, of: target)
        }.value
    }

    package func isRemote(_ site: String) -> Bool {
        site != store.site && site != store.defaultSite
    }

    func certificate(of server: String) async throws -> Certificate {
        try await FleetSnapshot(sources).certificate(of: server)
    }

    /// Sends a request to any server, including this one.
    func ask(_ inquiry: Inquiry, of target: Certificate) async throws -> Reply {
        if target.node == store.identity.certificate.node {
            let reply: Reply = await responder.reply(to: inquiry)
            responder.finish(inquiry, status: reply.status)
            return reply
        }
        try Inquiries.requireCentre(store, "can query others")
        return try await exchange(inquiry, with: target)
    }

    func reports() async -> ReportTable { await sources.engine.snapshot().reports }

    func exchange(_ inquiry: Inquiry, with target: Certificate) async throws -> Reply {
        let name: String = target.ticket.fullName
        let deadline: Duration = sources.clock.uptime + Self.timeout
        while !busyServers.withLock({ $0.insert(target.node).inserted }) {
            guard sources.clock.uptime < deadline else {
                throw MeshError(.busy, "another request to \(name) is in progress; try again")
            }
            try await sources.clock.sleep(for: Self.pollInterval)
        }
        defer { busyServers.withLock { _ = $0.remove(target.node) } }
        try await records.send(inquiry, to: target)
        while sources.clock.uptime < deadline {
            if let response = try records.response(from: target),
                response.number == inquiry.number
            {
                return (response.status, response.body)
            }
            try await sources.clock.sleep(for: Self.pollInterval)
        }
        if inquiry.topic.isAction {
            // Overwrite the request with a read-only one, or it could take effect minutes later.
            let harmless = Inquiry(number: inquiry.number, .rights, subject: "")
            try await records.send(harmless, to: target)
        }
        let remark: String =
            await reports().all[target.node]?.report.content.hasFailedDisk == true
            ? ", because its disk takes no writes"
            : [.restart, .leave].contains(inquiry.topic) ? ", but may still \(inquiry.topic)" : ""
        throw MeshError(
            .unanswered, "\(name) did not respond within 10 s\(remark) (run: meshctl why \(name))")
    }
}

extension ServerReport.Content {
    /// Such a server can store neither a request nor its response.
    var hasFailedDisk: Bool {
        !Set(healthCodes).isDisjoint(with: [.diskFull, .diskStalled, .diskReadOnly])
    }
}
