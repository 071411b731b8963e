// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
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
            throw Problem(.badSubject, "unknown question '\(name)'; use one of: \(topics)")
        }
        let own = store.fleetConfig.certificate
        let subject = subject ?? own.ticket.fullName
        guard subject.utf8.count <= 255 else {
            throw Problem(.badSubject, "the subject is longer than 255 bytes")
        }
        let target = try await fleet.certificate(of: server)
        if target.node == own.node { return await reply(to: topic, subject) }
        guard Inquiries.maySend(store.identity.certificate) else {
            throw Problem(.forbidden, "only a central server can query others; run this there")
        }
        let inquiry = Inquiry(number: .random(in: .min ... .max), topic, subject: subject)
        return try await exchange(inquiry, with: target)
    }

    func exchange(_ inquiry: Inquiry, with target: Certificate) async throws -> Reply {
        let (state, name) = (fleet.inquiryState, target.ticket.fullName)
        let deadline = ContinuousClock.now + Self.timeout
        while !state.open.withLock({ $0.insert(target.node).inserted }) {
            guard ContinuousClock.now < deadline else {
                throw Problem(.busy, "another request to \(name) is in progress; try again")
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
        if inquiry.topic == .releaseRights {
            // Overwrite the request with a read-only one, or it could take effect minutes later.
            let harmless = Inquiry(number: inquiry.number, .rights, subject: "")
            try await Inquiries(writer: writer).send(harmless, to: target)
        }
        throw Problem(.unanswered, "\(name) did not respond within 10 s (run: meshctl why \(name))")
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
                let (status, body) = await reply(to: inquiry.topic, inquiry.subject)
                let response = Inquiry.Response(number: inquiry.number, status: status, body: body)
                await store.attempt("respond to the centre's query") {
                    try await Inquiries(writer: writer).respond(to: requester, with: response)
                }
            }
            try? await Task.sleep(for: .milliseconds(250))
        }
    }

    private func reply(to topic: Inquiry.Topic, _ subject: String) async -> Reply {
        do {
            let body =
                switch topic {
                case .status: try MeshJSON.encode(try await fleet.statusView())
                case .why: try MeshJSON.encode(try await fleet.why(subject))
                case .discovery: try MeshJSON.encode(try await fleet.discovery())
                case .logs: try MeshJSON.encode(logLines)
                case .settings: try MeshJSON.encode(try fleet.settings())
                case .rights: try MeshJSON.encode(try await RightsService(writer: writer).site())
                case .discarded: try MeshJSON.encode(try DiscardTransfer(fleet).chunk(for: subject))
                case .releaseRights:
                    try MeshJSON.encode(try await RightsService(writer: writer).release(subject))
                }
            guard body.count < Self.replyBytesMax else {
                throw Problem(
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

    /// As many of the last log lines as fit into a reply.
    private var logLines: LogLinesView {
        var (lines, bytesLeft) = ([String](), Record.bodyBytesMax / 2)
        let tail = fleet.inquiryState.logTail.withLock { $0 }
        for line in tail().reversed() {
            bytesLeft -= line.utf8.count
            guard bytesLeft > 0 else { break }
            lines.append(line)
        }
        return LogLinesView(
            node: store.fleetConfig.certificate.ticket.node, lines: lines.reversed())
    }
}
