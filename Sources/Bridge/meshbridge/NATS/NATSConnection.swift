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

    enum Outcome {
        case stored(sequence: UInt64)
        case failed(code: UInt32, reason: String)
    }

    struct Stream {
        let first: UInt64
        let last: UInt64
        let replicas: Int64
    }

    private struct Acknowledgement: Decodable {
        struct Failure: Decodable {
            let err_code: UInt32?
            let description: String?
        }

        let seq: UInt64?
        let error: Failure?
    }

    static let timeoutMs: Int64 = 10_000

    private(set) var handle: OpaquePointer?
    private(set) var jetStream: OpaquePointer?
    private var replies: OpaquePointer?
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

    /// Nil if the stream does not exist.
    func stream(_ name: String) throws -> Stream? {
        var info: UnsafeMutablePointer<jsStreamInfo>?
        let status = js_GetStreamInfo(&info, jetStream, name, nil, nil)
        defer { jsStreamInfo_Destroy(info) }
        if status == NATS_NOT_FOUND { return nil }
        if status == NATS_NO_RESPONDERS { throw BridgeError("NATS: JetStream is not enabled") }
        try Self.check(status)
        return info.map {
            Stream(
                first: $0.pointee.State.FirstSeq, last: $0.pointee.State.LastSeq,
                replicas: $0.pointee.Config.pointee.Replicas)
        }
    }

    /// Returns a stream, after creating it on disk if it is missing and a subject is given.
    func ensureStream(_ name: String, subject: String?, replicas: Int64 = 1) throws -> Stream {
        if let stream = try stream(name) { return stream }
        guard let subject else { throw BridgeError("NATS: the stream \(name) does not exist") }
        try Arena.with { arena in
            var config = jsStreamConfig()
            jsStreamConfig_Init(&config)
            (config.Name, config.Replicas, config.SubjectsLen) = (arena.string(name), replicas, 1)
            var subjects = arena.string(subject)
            try withUnsafeMutablePointer(to: &subjects) { subjects in
                config.Subjects = subjects
                try Self.check(js_AddStream(nil, jetStream, &config, nil, nil))
            }
        }
        return Stream(first: 0, last: 0, replicas: replicas)
    }

    /// Removes the messages before a sequence number.
    func purge(_ stream: String, before sequence: UInt64) throws {
        guard sequence > 1 else { return }
        var options = jsOptions()
        jsOptions_Init(&options)
        options.Stream.Purge.Sequence = sequence
        try Self.check(js_PurgeStream(jetStream, stream, &options, nil))
    }

    /// Nil if the message was removed.
    func message(_ sequence: UInt64, of stream: String) throws -> Message? {
        var message: OpaquePointer?
        let status = js_GetMsg(&message, jetStream, stream, sequence, nil, nil)
        defer { natsMsg_Destroy(message) }
        if status == NATS_NOT_FOUND { return nil }
        try Self.check(status)
        return Message(nats: message)
    }

    /// Sends all messages without waiting, and then collects JetStream's acknowledgements.
    func publish(_ publications: some Sequence<Publication>) throws -> [Outcome] {
        var outcomes: [Outcome?] = []
        for publication in publications {
            let status = try send(publication, reply: "\(inbox).\(outcomes.count)")
            let tooLarge = Outcome.failed(
                code: JSStreamMessageExceedsMaximumErr.rawValue,
                reason: "NATS: the message exceeds the server's max_payload")
            if status != NATS_MAX_PAYLOAD { try Self.check(status) }
            outcomes.append(status == NATS_OK ? nil : tooLarge)
        }
        let decoder = JSONDecoder()
        var missing = outcomes.count { $0 == nil }
        while missing > 0 {
            var reply: OpaquePointer?
            let status = natsSubscription_NextMsg(&reply, replies, Self.timeoutMs)
            defer { natsMsg_Destroy(reply) }
            if status == NATS_NO_RESPONDERS {
                throw BridgeError("NATS: no stream has this subject")
            }
            try Self.check(status)
            let subject = String(cString: natsMsg_GetSubject(reply))
            guard let index = Int(Substring(subject.utf8.dropFirst(inbox.utf8.count + 1))),
                outcomes.indices.contains(index), outcomes[index] == nil,
                let ack = try? decoder.decode(
                    Acknowledgement.self, from: Data(natsBody(of: reply))),
                ack.error != nil || ack.seq != nil
            else { continue }
            outcomes[index] =
                ack.error.map {
                    .failed(code: $0.err_code ?? 0, reason: "NATS: \($0.description ?? "error")")
                } ?? .stored(sequence: ack.seq ?? 0)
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
