// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import Synchronization

final class InquiryState: Sendable {
    /// Servers with an open inquiry. A second one would overwrite the first.
    let open = Mutex<Set<NodeID>>([])
    let logTail = Mutex<@Sendable () -> [String]>({ [] })
    /// Nil in an embedded node, whose program chooses its settings.
    let settings: Mutex<SettingsView?> = Mutex(nil)
    let host: Mutex<RemoteProcess.Host?> = Mutex(nil)
    let pairing: Mutex<RemotePairing.Handler?> = Mutex(nil)
    /// The export in progress, with the subject of the inquiry that continues it.
    let export: Mutex<(subject: String, rest: DiscardExport)?> = Mutex(nil)
}

extension FleetService {
    package var inquiries: RemoteInquiries {
        RemoteInquiries(writer: writer, fleet: self)
    }
}

/// `meshctl ask`: sends a diagnostic request to another server as a record, and answers those that
/// arrive.
package struct RemoteInquiries: Sendable {
    package typealias Reply = (status: UInt16, body: [UInt8])

    private static let timeout = Duration.seconds(10)
    private static let pollInterval = Duration.milliseconds(50)
    /// Leaves room for the header of the record that carries a reply.
    private static let replyBytesMax = Record.bodyBytesMax - 64

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let fleet: FleetService

    package func serveLogs(from tail: @escaping @Sendable () -> [String]) {
        fleet.inquiryState.logTail.withLock { $0 = tail }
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
        return try await ask(inquiry, of: try await fleet.certificate(of: server))
    }

    /// Sends a request to any server, including this one.
    func ask(_ inquiry: Inquiry, of target: Certificate) async throws -> Reply {
        if target.node == store.identity.certificate.node {
            let reply: Reply = await reply(to: inquiry)
            finish(inquiry, status: reply.status)
            return reply
        }
        guard Inquiries.maySend(store.identity.certificate) else {
            throw MeshError(.forbidden, "only a central server can query others; run this there")
        }
        if !inquiry.topic.isKnownToAllVersions, let report = try await report(of: target.node),
            report.predatesNewTopics
        {
            throw MeshError(
                .notImplemented,
                "\(target.ticket.fullName) runs version \(report.softwareVersion), which is too old for this request; upgrade it"
            )
        }
        return try await exchange(inquiry, with: target)
    }

    private func report(of node: NodeID) async throws -> ServerReport.Content? {
        try await FleetSnapshot(fleet.sources.fleet).engineState.reports.all[node]?.report.content
    }

    func exchange(_ inquiry: Inquiry, with target: Certificate) async throws -> Reply {
        let (state, name) = (fleet.inquiryState, target.ticket.fullName)
        let deadline = ContinuousClock.now + Self.timeout
        while !state.open.withLock({ $0.insert(target.node).inserted }) {
            guard ContinuousClock.now < deadline else {
                throw MeshError(.busy, "another request to \(name) is in progress; try again")
            }
            try await Task.sleep(for: Self.pollInterval)
        }
        defer { state.open.withLock { _ = $0.remove(target.node) } }
        try await Inquiries(writer: writer).send(inquiry, to: target)
        while ContinuousClock.now < deadline {
            if let response = try Inquiries(writer: writer).response(from: target),
                response.number == inquiry.number
            {
                return (response.status, response.body)
            }
            try await Task.sleep(for: Self.pollInterval)
        }
        if inquiry.topic.isAction {
            // Overwrite the request with a read-only one, or it could take effect minutes later.
            let harmless = Inquiry(number: inquiry.number, .rights, subject: "")
            try await Inquiries(writer: writer).send(harmless, to: target)
        }
        let remark: String =
            try await report(of: target.node)?.hasFailedDisk == true
            ? ", because its disk takes no writes"
            : inquiry.topic == .restart ? ", but may still restart" : ""
        throw MeshError(
            .unanswered, "\(name) did not respond within 10 s\(remark) (run: meshctl why \(name))")
    }

    /// Answers the centre's inquiries until the task is cancelled, at most four times a second.
    func respond(to changes: ChangeHub) async {
        // This fails only if the node is stopping.
        guard
            let wakeups = try? changes.subscribe(to: .records(namespaces: [Inquiry.namespace]))
                .wakeups
        else { return }
        for await _ in wakeups {
            for (requester, inquiry) in store.attempt(
                "read the centre's queries", { try Inquiries(writer: writer).pending() }) ?? []
            {
                let (status, body) = await reply(to: inquiry)
                let response = Inquiry.Response(number: inquiry.number, status: status, body: body)
                await store.attempt("respond to the centre's query") {
                    try await Inquiries(writer: writer).respond(to: requester, with: response)
                    finish(inquiry, status: status)
                }
            }
            try? await Task.sleep(for: .milliseconds(250))
        }
    }

    /// Does what has to wait for the response.
    private func finish(_ inquiry: Inquiry, status: UInt16) {
        if inquiry.topic == .restart, status == 200 { RemoteProcess(fleet).beginRestart() }
    }

    private func reply(to inquiry: Inquiry) async -> Reply {
        let subject: String = inquiry.subject
        let process: RemoteProcess = RemoteProcess(fleet)
        do {
            let body =
                switch inquiry.topic {
                case .status: try MeshJSON.encode(try await fleet.statusView())
                case .why: try MeshJSON.encode(try await fleet.why(subject))
                case .discovery: try MeshJSON.encode(try await fleet.discovery())
                case .logs: try MeshJSON.encode(try process.page(LogQuery()))
                case .logPage: try MeshJSON.encode(try process.page(inquiry.decodeArguments()))
                case .restart: try MeshJSON.encode(try await process.admitRestart())
                case .pairing: try MeshJSON.encode(try RemotePairing(fleet).reply(to: inquiry))
                case .settings: try MeshJSON.encode(try fleet.settings())
                case .rights: try MeshJSON.encode(try await RightsService(writer: writer).site())
                case .discarded: try MeshJSON.encode(try DiscardTransfer(fleet).chunk(for: subject))
                case .releaseRights:
                    try MeshJSON.encode(try await RightsService(writer: writer).release(subject))
                }
            guard body.count < Self.replyBytesMax else {
                throw MeshError(
                    .tooLarge,
                    "the response has \(body.count) bytes; the limit is \(Self.replyBytesMax)")
            }
            return (200, Array(body) + [UInt8(ascii: "\n")])
        } catch {
            let problem =
                error as? Problem
                ?? Problem((error as? MeshError)?.code ?? .internalError, "\(error)")
            return (
                UInt16(clamping: problem.status), Array((try? MeshJSON.encode(problem)) ?? Data())
            )
        }
    }
}

extension ServerReport.Content {
    /// Whether the server knows only the first four topics.
    var predatesNewTopics: Bool {
        softwareVersion.split(separator: ".").compactMap { Int($0) }.lexicographicallyPrecedes([
            0, 4,
        ])
    }

    /// Such a server can store neither a request nor its response.
    var hasFailedDisk: Bool {
        !Set(healthCodes).isDisjoint(with: [.diskFull, .diskStalled, .diskReadOnly])
    }
}
