// SPDX-License-Identifier: Apache-2.0

import CRabbitMQ
import FoundationEssentials
import Glibc
import MeshBasics
import MeshBridgeCore

/// A blocking librabbitmq connection with one open channel.
final class RabbitMQConnection {
    /// The broker closed the channel or the connection.
    struct Closed: Error, CustomStringConvertible {
        let code: UInt16
        let text: String

        var description: String { "RabbitMQ: \(text)" }

        /// The limit in "message size 9 is larger than [configured] max size 8".
        var messageBytesMax: Int? {
            guard code == AMQP_PRECONDITION_FAILED, text.contains("max size") else { return nil }
            return text.split(separator: " ").last.flatMap { Int($0) }
        }
    }

    private static let heartbeatSeconds: Int32 = 30
    private static let systemCAFile = "/etc/ssl/certs/ca-certificates.crt"

    let handle: amqp_connection_state_t?
    private(set) var channel: amqp_channel_t = 0
    /// Why the broker has stopped reading from this connection. It serves no request meanwhile.
    private(set) var alarm: String?
    private var isLoggedIn = false
    private var isChannelClosing = false

    init(_ broker: Broker, attempt: Int) throws {
        handle = amqp_new_connection()
        let (address, credentials) = (broker.address(attempt: attempt), broker.credentials)
        let socket = broker.usesTLS ? try tlsSocket(credentials) : amqp_tcp_socket_new(handle)
        var timeout = timeval(tv_sec: 10, tv_usec: 0)
        amqp_set_rpc_timeout(handle, &timeout)
        try Self.check(
            amqp_socket_open_noblock(socket, address.host, Int32(address.port), &timeout),
            "cannot connect to \(address.authority): ")
        let path = address.path.dropFirst()
        let host = path.isEmpty ? "/" : path.percentDecoded ?? String(path)
        let (user, password) = (credentials.username ?? "guest", try credentials.password())
        let reply = Arena.with { arena in
            // The broker sends these notifications only to a client that asks for them.
            let capabilities = arena.table([
                "consumer_cancel_notify": .flag(true), "connection.blocked": .flag(true),
            ])
            return amqp_login_plain(
                handle, host, Self.heartbeatSeconds, user, password ?? "guest",
                arena.table(["capabilities": .table(capabilities)]))
        }
        try check(reply, "cannot log in as \(user): ")
        isLoggedIn = true
        try openChannel()
    }

    deinit {
        var timeout = timeval(tv_sec: 1, tv_usec: 0)
        amqp_set_rpc_timeout(handle, &timeout)
        if isLoggedIn { amqp_connection_close(handle, AMQP_REPLY_SUCCESS) }
        amqp_destroy_connection(handle)
    }

    private func tlsSocket(_ credentials: Credentials) throws -> OpaquePointer? {
        guard let socket = amqp_ssl_socket_new(handle) else {
            throw BridgeError("RabbitMQ: cannot initialize TLS")
        }
        amqp_ssl_socket_set_verify_peer(socket, 1)
        amqp_ssl_socket_set_verify_hostname(socket, 1)
        try Self.check(amqp_ssl_socket_set_ssl_versions(socket, AMQP_TLSv1_2, AMQP_TLSvLATEST))
        let file = credentials.caFile ?? Self.systemCAFile
        try Self.check(amqp_ssl_socket_set_cacert(socket, file), "cannot read \(file): ")
        if let (certificate, key) = credentials.identity {
            try Self.check(
                amqp_ssl_socket_set_key(socket, certificate, key),
                "cannot read \(certificate) or \(key): ")
        }
        return socket
    }

    private func openChannel() throws {
        channel = channel % 2 + 1
        try call { _ in amqp_channel_open(handle, channel) }
    }

    static func check(_ status: Int32, _ context: String = "") throws {
        guard status != AMQP_STATUS_OK.rawValue else { return }
        throw BridgeError("RabbitMQ: \(context)\(String(cString: amqp_error_string2(status)))")
    }

    func check(_ reply: amqp_rpc_reply_t, _ context: String = "") throws {
        if reply.reply_type == AMQP_RESPONSE_SERVER_EXCEPTION { try throwIfClosed(reply.reply) }
        guard reply.reply_type != AMQP_RESPONSE_NORMAL else { return }
        try Self.check(reply.library_error, context)
        throw BridgeError("RabbitMQ: \(context)unexpected response")
    }

    /// Runs one of the library's synchronous methods.
    @discardableResult
    func call<Reply>(_ method: (Arena) -> Reply) throws -> Reply {
        let reply = Arena.with(method)
        try check(amqp_get_rpc_reply(handle))
        return reply
    }

    private func throwIfClosed(_ method: amqp_method_t) throws {
        if method.id == AMQP_CHANNEL_CLOSE_METHOD {
            let close = method.decoded.load(as: amqp_channel_close_t.self)
            isChannelClosing = true
            throw Closed(code: close.reply_code, text: close.reply_text.text)
        } else if method.id == AMQP_CONNECTION_CLOSE_METHOD {
            let close = method.decoded.load(as: amqp_connection_close_t.self)
            throw Closed(code: close.reply_code, text: close.reply_text.text)
        }
    }

    /// Waits for a method frame and serves heartbeats. The result is valid until the next call.
    func nextMethod(seconds: Int) throws -> amqp_method_t? {
        while true {
            amqp_maybe_release_buffers(handle)
            var (frame, timeout) = (amqp_frame_t(), timeval(tv_sec: seconds, tv_usec: 0))
            let status = amqp_simple_wait_frame_noblock(handle, &frame, &timeout)
            if status == AMQP_STATUS_TIMEOUT.rawValue { return nil }
            try Self.check(status)
            guard frame.frame_type == AMQP_FRAME_METHOD else { continue }
            let method = frame.payload.method
            try throwIfClosed(method)
            if method.id == AMQP_CONNECTION_BLOCKED_METHOD {
                let reason = method.decoded.load(as: amqp_connection_blocked_t.self).reason.text
                alarm = "RabbitMQ: the broker blocks publishers: \(reason)"
            } else if method.id == AMQP_CONNECTION_UNBLOCKED_METHOD {
                alarm = nil
            }
            return method
        }
    }

    /// Runs requests that the broker may refuse by closing the channel, and then opens another.
    func refusal(of requests: () throws -> Void) throws -> Closed? {
        do { try requests() } catch let closed as Closed where isChannelClosing {
            var confirmation = amqp_channel_close_ok_t()
            try Self.check(
                amqp_send_method(handle, channel, AMQP_CHANNEL_CLOSE_OK_METHOD, &confirmation))
            isChannelClosing = false
            try openChannel()
            return closed
        }
        return nil
    }
}

extension RabbitMQConnection {
    func enableConfirms() throws { try call { _ in amqp_confirm_select(handle, channel) } }

    func consume(_ queue: String, prefetch: UInt16, arguments: AMQPFields = [:]) throws {
        try call { _ in amqp_basic_qos(handle, channel, 0, prefetch, 0) }
        try call {
            amqp_basic_consume(
                handle, channel, $0.amqp(queue), amqp_empty_bytes, 0, 0, 0, $0.table(arguments))
        }
    }

    /// The number of ready messages. The argument 1 sets `passive`, so the queue is not created.
    func depth(of queue: String) throws -> UInt32 {
        let reply = try call {
            amqp_queue_declare(handle, channel, $0.amqp(queue), 1, 0, 0, 0, amqp_empty_table)
        }
        return reply?.pointee.message_count ?? 0
    }

    func hasQueue(_ name: String) throws -> Bool { try isFound { _ = try depth(of: name) } }

    func hasExchange(_ name: String) throws -> Bool {
        try isFound { try declareExchange(name, isPassive: true) }
    }

    private func isFound(_ probe: () throws -> Void) throws -> Bool {
        guard let closed = try refusal(of: probe) else { return true }
        guard closed.code == AMQP_NOT_FOUND else { throw closed }
        return false
    }

    func declareExchange(_ name: String, isPassive: Bool = false, arguments: AMQPFields = [:])
        throws
    {
        try call {
            amqp_exchange_declare(
                handle, channel, $0.amqp(name), $0.amqp("topic"), isPassive ? 1 : 0, 1, 0, 0,
                $0.table(arguments))
        }
    }

    /// An exclusive queue ends with this connection. Any other is durable.
    func declareQueue(_ name: String, isExclusive: Bool = false, arguments: AMQPFields) throws {
        let exclusive: amqp_boolean_t = isExclusive ? 1 : 0
        try call {
            amqp_queue_declare(
                handle, channel, $0.amqp(name), 0, 1 - exclusive, exclusive, 0, $0.table(arguments))
        }
    }

    func publish(_ body: [UInt8], id: String, exchange: String, key: String) throws {
        try Arena.with { arena in
            var properties = amqp_basic_properties_t()
            properties._flags = amqp_flags_t(
                AMQP_BASIC_CONTENT_TYPE_FLAG | AMQP_BASIC_DELIVERY_MODE_FLAG
                    | AMQP_BASIC_MESSAGE_ID_FLAG)
            properties.content_type = arena.amqp(CloudEventEncoder.contentType)
            properties.delivery_mode = UInt8(AMQP_DELIVERY_PERSISTENT.rawValue)
            properties.message_id = arena.amqp(id)
            // Without `mandatory`, the broker confirms a message that no queue has received.
            let mandatory: amqp_boolean_t = 1
            try Self.check(
                amqp_basic_publish(
                    handle, channel, arena.amqp(exchange), arena.amqp(key), mandatory, 0,
                    &properties, arena.amqp(body)))
        }
    }
}
