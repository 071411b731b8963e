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
    }

    private static let heartbeatSeconds: Int32 = 30
    private static let systemCAFile = "/etc/ssl/certs/ca-certificates.crt"

    let handle: amqp_connection_state_t?
    private(set) var channel: amqp_channel_t = 0
    private var isLoggedIn = false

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
        try check(
            amqp_login_plain(handle, host, Self.heartbeatSeconds, user, password ?? "guest"),
            "cannot log in as \(user): ")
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
        channel += 1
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
    private func call<Reply>(_ method: (Arena) -> Reply) throws -> Reply {
        let reply = Arena.with(method)
        try check(amqp_get_rpc_reply(handle))
        return reply
    }

    private func throwIfClosed(_ method: amqp_method_t) throws {
        if method.id == AMQP_CHANNEL_CLOSE_METHOD {
            let close = method.decoded.load(as: amqp_channel_close_t.self)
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
            try throwIfClosed(frame.payload.method)
            return frame.payload.method
        }
    }

    func enableConfirms() throws { try call { _ in amqp_confirm_select(handle, channel) } }

    func consume(_ queue: String, prefetch: UInt16) throws {
        try call { _ in amqp_basic_qos(handle, channel, 0, prefetch, 0) }
        try call {
            amqp_basic_consume(
                handle, channel, $0.amqp(queue), amqp_empty_bytes, 0, 0, 0, amqp_empty_table)
        }
    }

    /// The number of messages that wait in a queue.
    func depth(of queue: String) throws -> UInt32 {
        let reply = try call {
            amqp_queue_declare(handle, channel, $0.amqp(queue), 1, 0, 0, 0, amqp_empty_table)
        }
        return reply?.pointee.message_count ?? 0
    }

    /// Creates the exchange and the queue if they are missing, and binds them.
    func declare(_ settings: RabbitMQSettings) throws {
        func declareExchange(passive: amqp_boolean_t) throws {
            try call {
                amqp_exchange_declare(
                    handle, channel, $0.amqp(settings.exchange), $0.amqp("topic"), passive, 1, 0, 0,
                    amqp_empty_table)
            }
        }
        if try isMissing({ try declareExchange(passive: 1) }) { try declareExchange(passive: 0) }
        guard let queue = settings.queue else { return }
        if try isMissing({ _ = try depth(of: queue) }) { try createQuorumQueue(queue) }
        for pattern in settings.bindings {
            try call {
                amqp_queue_bind(
                    handle, channel, $0.amqp(queue), $0.amqp(settings.exchange), $0.amqp(pattern),
                    amqp_empty_table)
            }
        }
    }

    /// A passive declaration of something missing closes the channel.
    private func isMissing(_ probe: () throws -> Void) throws -> Bool {
        do { try probe() } catch let closed as Closed where closed.code == AMQP_NOT_FOUND {
            var confirmation = amqp_channel_close_ok_t()
            try Self.check(
                amqp_send_method(handle, channel, AMQP_CHANNEL_CLOSE_OK_METHOD, &confirmation))
            try openChannel()
            return true
        }
        return false
    }

    private func createQuorumQueue(_ name: String) throws {
        try call { arena in
            var entry = amqp_table_entry_t()
            entry.key = arena.amqp("x-queue-type")
            entry.value.kind = UInt8(AMQP_FIELD_KIND_UTF8.rawValue)
            entry.value.value.bytes = arena.amqp("quorum")
            return withUnsafeMutablePointer(to: &entry) {
                let arguments = amqp_table_t(num_entries: 1, entries: $0)
                return amqp_queue_declare(handle, channel, arena.amqp(name), 0, 1, 0, 0, arguments)
            }
        }
    }
}

extension Arena {
    func amqp(_ text: String) -> amqp_bytes_t { amqp(Array(text.utf8)) }
    func amqp(_ bytes: [UInt8]) -> amqp_bytes_t {
        amqp_bytes_t(len: bytes.count, bytes: copy(bytes))
    }
}

extension amqp_bytes_t {
    var buffer: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: bytes, count: len) }
    var text: String { String(decoding: buffer, as: UTF8.self) }
}
