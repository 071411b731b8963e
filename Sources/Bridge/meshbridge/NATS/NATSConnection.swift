// SPDX-License-Identifier: Apache-2.0

import CNATS
import FoundationEssentials
import MeshBridgeCore

/// A blocking libnats connection with a JetStream context. It does not reconnect.
final class NATSConnection {
    struct Publication {
        let subject: String
        let headers: [(name: String, value: String)]
        let body: [UInt8]
    }

    /// The user lacks a permission for the request, or the stream's configuration forbids it.
    struct Denial: Error, CustomStringConvertible { let description: String }

    static let timeoutMs: Int64 = 10_000
    private static let pingSuffix = ".holder.ping"

    private(set) var handle: OpaquePointer?
    private(set) var jetStream: OpaquePointer?
    private var replies: OpaquePointer?
    private var pings: OpaquePointer?
    private let inbox = "_INBOX." + UUID().uuidString

    init(_ settings: NATSSettings) throws {
        var options: OpaquePointer?
        try Self.check(natsOptions_Create(&options))
        defer { natsOptions_Destroy(options) }
        try Self.configure(options, with: settings)
        try Self.check(natsConnection_Connect(&handle, options))
        try Self.check(natsConnection_JetStream(&jetStream, handle, nil))
        try Self.check(natsConnection_SubscribeSync(&replies, handle, inbox + ".*"))
    }

    deinit {
        natsSubscription_Destroy(pings)
        natsSubscription_Destroy(replies)
        jsCtx_Destroy(jetStream)
        natsConnection_Destroy(handle)
    }

    private static func configure(_ options: OpaquePointer?, with settings: NATSSettings) throws {
        let (broker, credentials) = (settings.broker, settings.broker.credentials)
        try Arena.with { arena in
            var urls = broker.addresses.map { arena.string("nats://" + $0.authority) }
            try check(natsOptions_SetServers(options, &urls, Int32(urls.count)))
        }
        try check(natsOptions_SetName(options, "meshbridge"))
        try check(natsOptions_SetAllowReconnect(options, false))
        // The default handler prints errors, which `requirePermitted` reports instead.
        try check(natsOptions_SetErrorHandler(options, { _, _, _, _ in }, nil))
        try check(natsOptions_SetTimeout(options, timeoutMs))
        try check(natsOptions_SetWriteDeadline(options, timeoutMs))
        try check(natsOptions_SetPingInterval(options, timeoutMs))
        if broker.usesTLS { try check(natsOptions_SetSecure(options, true)) }
        if let file = credentials.caFile {
            try check(natsOptions_LoadCATrustedCertificates(options, file))
        }
        if let (certificate, key) = credentials.identity {
            try check(natsOptions_LoadCertificatesChain(options, certificate, key))
        }
        if let file = settings.credentialsFile {
            try check(natsOptions_SetUserCredentialsFromFiles(options, file, nil))
        }
        switch (credentials.username, try credentials.password()) {
        case (let user?, let password):
            try check(natsOptions_SetUserInfo(options, user, password ?? ""))
        case (nil, let token?): try check(natsOptions_SetToken(options, token))
        case (nil, nil): break
        }
    }

    static func check(_ status: natsStatus) throws(BridgeError) {
        guard status != NATS_OK else { return }
        var last = NATS_OK
        let detail = String(nullable: nats_GetLastError(&last)) ?? ""
        // The detail starts with a position in the library's source.
        let text = last == status ? detail.split(separator: "): ", maxSplits: 1).last : nil
        throw BridgeError(
            "NATS: " + (text.map(String.init) ?? String(cString: natsStatus_GetText(status))))
    }

    func requireConnected() throws {
        if natsConnection_IsClosed(handle) { throw BridgeError("NATS: the connection was closed") }
    }

    /// Throws unless the status is OK. The server never responds to a request that the user may not
    /// make, so a timeout is reported as a `Denial` if the server has signalled one.
    func check(_ status: natsStatus) throws {
        if status == NATS_TIMEOUT { try requirePermitted() }
        try Self.check(status)
    }

    /// Throws if the server has denied a publication or subscription that contains `subject`. A
    /// denied ping is ignored, because pings are optional.
    func requirePermitted(_ subject: String = "") throws(Denial) {
        var text: UnsafePointer<CChar>?
        guard natsConnection_GetLastError(handle, &text) == NATS_NOT_PERMITTED,
            let reason = String(nullable: text), subject.isEmpty || reason.contains(subject),
            !reason.contains(Self.pingSuffix)
        else { return }
        throw Denial(description: "NATS: \(reason)")
    }

    /// Tests whether the user may publish to a JetStream subject. The test message has malformed
    /// JSON and an invalid stream name, so JetStream rejects it and nothing is changed.
    func probe(_ subject: String) throws {
        let invalid = Publication(
            subject: subject, headers: [("Nats-Expected-Stream", ".")], body: Array("{".utf8))
        try check(send(invalid, reply: inbox + ".probe.unread"))
        try Self.check(natsConnection_FlushTimeout(handle, Self.timeoutMs))
        try requirePermitted(subject)
    }

    /// Calls the JetStream API once for each body, where libnats has no function.
    func request<Value: Decodable>(_ operation: String, each bodies: [some Encodable]) throws
        -> [Value]
    {
        let (encoder, decoder) = (JSONEncoder(), JSONDecoder())
        for (index, body) in bodies.enumerated() {
            let request = Publication(
                subject: "$JS.API." + operation, headers: [], body: Array(try encoder.encode(body)))
            try Self.check(send(request, reply: "\(inbox).\(index)"))
        }
        return try collect(Array(repeating: nil, count: bodies.count)) {
            try decoder.decode(Value.self, from: Data($0))
        }
    }

    /// Returns a subject on which a thread of libnats responds for as long as the connection lives.
    func servePings() throws -> String {
        let subject = inbox + Self.pingSuffix
        let respond: natsMsgHandler = { connection, _, message, _ in
            if let reply = natsMsg_GetReply(message) {
                natsConnection_Publish(connection, reply, nil, 0)
            }
            natsMsg_Destroy(message)
        }
        try check(natsConnection_Subscribe(&pings, handle, subject, respond, nil))
        return subject
    }

    /// Whether another connection responds on the subject from its `servePings`.
    func ping(_ subject: String, timeoutMs: Int64) throws -> Bool {
        guard subject.hasPrefix("_INBOX."), subject.hasSuffix(Self.pingSuffix) else { return false }
        var reply: OpaquePointer?
        defer { natsMsg_Destroy(reply) }
        let status = natsConnection_Request(&reply, handle, subject, nil, 0, timeoutMs)
        if status == NATS_NO_RESPONDERS || status == NATS_TIMEOUT { return false }
        try check(status)
        return true
    }

    /// Sends all messages without waiting, and then collects JetStream's acknowledgements.
    func publish(_ publications: some Sequence<Publication>) throws -> [StreamResponse] {
        var outcomes: [StreamResponse?] = []
        for publication in publications {
            let status = try send(publication, reply: "\(inbox).\(outcomes.count)")
            let tooLarge = StreamResponse.failed(
                code: StreamResponse.tooLarge,
                reason: "NATS: the message exceeds the server's max_payload")
            if status != NATS_MAX_PAYLOAD { try Self.check(status) }
            outcomes.append(status == NATS_OK ? nil : tooLarge)
        }
        return try collect(outcomes) { StreamResponse($0) }
    }

    /// Waits for a reply for each nil in `known`. A reply's subject ends with its index.
    private func collect<Value>(
        _ known: [Value?], parse: (UnsafeRawBufferPointer) throws -> Value?
    ) throws -> [Value] {
        var outcomes = known
        var missing = outcomes.count { $0 == nil }
        while missing > 0 {
            var reply: OpaquePointer?
            let status = natsSubscription_NextMsg(&reply, replies, Self.timeoutMs)
            defer { natsMsg_Destroy(reply) }
            if status == NATS_NO_RESPONDERS {
                throw BridgeError("NATS: no stream has this subject")
            }
            try check(status)
            let subject = String(cString: natsMsg_GetSubject(reply))
            guard let index = Int(Substring(subject.utf8.dropFirst(inbox.utf8.count + 1))),
                outcomes.indices.contains(index), outcomes[index] == nil,
                let response = try parse(natsBody(of: reply))
            else { continue }
            outcomes[index] = response
            missing -= 1
        }
        return outcomes.compactMap(\.self)
    }

    private func send(_ publication: Publication, reply: String) throws -> natsStatus {
        var message: OpaquePointer?
        defer { natsMsg_Destroy(message) }
        try publication.body.withUnsafeBytes { body in
            let bytes = body.bindMemory(to: CChar.self).baseAddress
            try Self.check(
                natsMsg_Create(&message, publication.subject, reply, bytes, Int32(body.count)))
        }
        for (name, value) in publication.headers {
            try Self.check(natsMsgHeader_Set(message, name, value))
        }
        return natsConnection_PublishMsg(handle, message)
    }
}

private func natsBody(of message: OpaquePointer?) -> UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(
        start: natsMsg_GetData(message), count: Int(natsMsg_GetDataLength(message)))
}

extension Message {
    init(nats message: OpaquePointer?) {
        self.init(
            topic: String(nullable: natsMsg_GetSubject(message)) ?? "", body: natsBody(of: message))
        var names: UnsafeMutablePointer<UnsafePointer<CChar>?>?
        var count: Int32 = 0
        guard natsMsgHeader_Keys(message, &names, &count) == NATS_OK else { return }
        defer { free(names) }
        for case let name? in UnsafeBufferPointer(start: names, count: Int(count)) {
            var value: UnsafePointer<CChar>?
            natsMsgHeader_Get(message, name, &value)
            headers[String(cString: name).lowercased()] = String(nullable: value)
        }
        id = headers["nats-msg-id"]
        contentType = headers["content-type"]
    }
}
