// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshStore
internal import Synchronization

/// Answers the requests of `RemoteInquiries`, by calling the service that each topic names.
package final class InquiryResponder: Sendable {
    package typealias PairingHandler =
        @Sendable (PairingRequest, _ codeHash: [UInt8]) throws -> PairingOffer

    /// Leaves room for the header of the record that carries a reply.
    private static let replyBytesMax = Record.bodyBytesMax - 64

    private let records: Inquiries
    private let fleet: FleetService
    private let process: HostProcess
    private let departure: Departure
    private let rights: RightsService
    private let discards: DiscardTransfer
    private let pairing: Mutex<PairingHandler?> = Mutex(nil)
    private var store: StoreReader { records.writer.reader }

    init(writer: StoreWriter, fleet: FleetService, process: HostProcess, departure: Departure) {
        records = Inquiries(writer: writer)
        self.fleet = fleet
        self.process = process
        self.departure = departure
        rights = RightsService(writer: writer)
        discards = DiscardTransfer(store: writer.reader, clock: fleet.sources.clock)
    }

    package func servePairing(by handler: PairingHandler?) { pairing.withLock { $0 = handler } }

    /// Answers the centre's inquiries until the task is cancelled, at most four times a second.
    func respond(to changes: ChangeHub) async {
        // This fails only if the node is stopping.
        guard
            let wakeups = try? changes.subscribe(to: .records(namespaces: [Inquiry.namespace]))
                .wakeups
        else { return }
        for await _ in wakeups {
            for (requester, inquiry) in store.attempt(
                "read the centre's queries", { try records.pending() }) ?? []
            {
                let (status, body) = await reply(to: inquiry)
                let response = Inquiry.Response(number: inquiry.number, status: status, body: body)
                await store.attempt("respond to the centre's query") {
                    try await records.respond(to: requester, with: response)
                    finish(inquiry, status: status)
                }
            }
            try? await fleet.sources.clock.sleep(for: .milliseconds(250))
        }
    }

    /// Does what has to wait for the response.
    func finish(_ inquiry: Inquiry, status: UInt16) {
        if inquiry.topic == .restart, status == 200 { process.beginRestart() }
        if inquiry.topic == .leave, status == 200 { departure.begin() }
    }

    func reply(to inquiry: Inquiry) async -> RemoteInquiries.Reply {
        let subject: String = inquiry.subject
        do {
            if inquiry.topic == .status, subject.hasPrefix(SiteLeases.subjectPrefix) {
                let name = String(subject.dropFirst(SiteLeases.subjectPrefix.count))
                try fleet.sources.leases.requireStopped(name)
                return (200, Array("{}\n".utf8))
            }
            let body =
                switch inquiry.topic {
                case .status: try MeshJSON.encode(try await fleet.statusView())
                case .why: try MeshJSON.encode(try await fleet.why(subject))
                case .discovery: try MeshJSON.encode(try await fleet.discovery())
                case .logs: try MeshJSON.encode(try process.page(LogQuery()))
                case .logPage: try MeshJSON.encode(try process.page(inquiry.decodeArguments()))
                case .restart: try MeshJSON.encode(try await process.admitRestart())
                case .leave: try MeshJSON.encode(try departure.admit(subject))
                case .pairing: try MeshJSON.encode(try offerPairing(for: inquiry))
                case .settings: try MeshJSON.encode(try process.settings())
                case .rights: try MeshJSON.encode(try await rights.site())
                case .discarded: try MeshJSON.encode(try discards.chunk(for: subject))
                case .releaseRights:
                    try MeshJSON.encode(try await rights.release(subject))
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

    private func offerPairing(for inquiry: Inquiry) throws -> PairingOffer {
        guard let handler = pairing.withLock({ $0 }) else {
            throw MeshError(.badHost, "a phone cannot reach this server: it serves no HTTP")
        }
        let arguments: PairingArguments = try inquiry.decodeArguments()
        return try handler(arguments.request, Array(arguments.codeHash))
    }
}
