// SPDX-License-Identifier: Apache-2.0

import CRdKafka
import MeshBridgeCore

/// A librdkafka producer or consumer that has reached its cluster.
final class KafkaClient {
    /// Syslog's level for warnings, at which the library reports an offset reset.
    private static let warningLevel = 4

    static let library: KafkaLibrary = {
        let config = rd_kafka_conf_new()
        defer { rd_kafka_conf_destroy(config) }
        var text = [CChar](repeating: 0, count: 512)
        var size = text.count
        rd_kafka_conf_get(config, "builtin.features", &text, &size)
        return KafkaLibrary(version: rd_kafka_version(), features: String(nullable: text) ?? "")
    }()

    let handle: OpaquePointer
    private let events: OpaquePointer?
    /// The cause that the library reported before it gave up on all brokers.
    private var lastError: String?
    /// The library's log lines up to this level go to the bridge's log.
    private let logLevel: Int
    /// The latest notice that a consumer's offset was out of range. The library only logs this.
    var offsetReset: String?
    private var isCommitting: Bool = false

    /// - Parameter defaults: properties that the configuration's `options` can override.
    init(_ kind: rd_kafka_type_t, settings: KafkaSettings, defaults: [(String, String)]) throws {
        try Self.library.requireSupport(for: settings)
        let level = settings.option("log_level").flatMap { Int($0) } ?? 0
        logLevel = settings.option("debug") == nil ? level : 7  // 7 is syslog's debug level.
        var properties = try Self.properties(of: settings) + defaults + settings.options
        properties += [("log.queue", "true"), ("log_level", "\(max(logLevel, Self.warningLevel))")]
        let config = rd_kafka_conf_new()
        var text = [CChar](repeating: 0, count: 512)
        let isValid = properties.allSatisfy {
            rd_kafka_conf_set(config, $0, $1, &text, text.count) == RD_KAFKA_CONF_OK
        }
        rd_kafka_conf_set_events(config, RD_KAFKA_EVENT_DR | RD_KAFKA_EVENT_ERROR)
        guard isValid, let handle = rd_kafka_new(kind, config, &text, text.count) else {
            rd_kafka_conf_destroy(config)
            throw BridgeError("Kafka: \(String(nullable: text) ?? "")")
        }
        self.handle = handle
        events = rd_kafka_queue_get_main(handle)
        rd_kafka_set_log_queue(handle, events)
        let status = askAnyBroker()
        // Errors of the attempts before a successful one no longer matter.
        _ = handleEvents(milliseconds: 0) { _, _ in }
        guard status == RD_KAFKA_RESP_ERR_NO_ERROR else {
            let warning = Self.library.loginWarning(for: settings).map { " (\($0))" } ?? ""
            throw BridgeError("Kafka: \(lastError ?? Self.text(of: status))\(warning)")
        }
    }

    deinit {
        rd_kafka_queue_destroy(events)
        // Leaving the group would wait for the unanswered commit.
        rd_kafka_destroy_flags(handle, isCommitting ? RD_KAFKA_DESTROY_F_NO_CONSUMER_CLOSE : 0)
    }

    private static func properties(of settings: KafkaSettings) throws -> [(String, String)] {
        let (broker, credentials) = (settings.broker, settings.broker.credentials)
        let transport = broker.usesTLS ? "ssl" : "plaintext"
        let all: KeyValuePairs<String, String?> = [
            "bootstrap.servers": broker.addresses.map(\.authority).joined(separator: ","),
            "client.id": "meshbridge", "socket.keepalive.enable": "true",
            "socket.nagle.disable": "true",
            "security.protocol": credentials.username == nil ? transport : "sasl_" + transport,
            "sasl.mechanism": credentials.username.map { _ in "PLAIN" },
            "sasl.username": credentials.username, "sasl.password": try credentials.password(),
            "ssl.endpoint.identification.algorithm": "https", "ssl.ca.location": credentials.caFile,
            "ssl.certificate.location": credentials.identity?.certificate,
            "ssl.key.location": credentials.identity?.key,
        ]
        return all.compactMap { name, value in value.map { (name, $0) } }
    }

    static func text(of status: rd_kafka_resp_err_t) -> String {
        String(cString: rd_kafka_err2str(status))
    }

    static func check(_ status: rd_kafka_resp_err_t) throws {
        if status != RD_KAFKA_RESP_ERR_NO_ERROR { throw BridgeError("Kafka: \(text(of: status))") }
    }

    /// Waits for an event, and handles all queued ones. Throws if the client has failed.
    func poll(
        milliseconds: Int32, report: (_ tag: Int, rd_kafka_resp_err_t) -> Void = { _, _ in }
    ) throws {
        let (hasError, hasFailed) = handleEvents(milliseconds: milliseconds, report: report)
        // The library does not always report that the last broker is down. A producer needs no
        // probe, because its messages time out, and replacing it would duplicate those in flight.
        let needsProbe: Bool = hasError && rd_kafka_type(handle) == RD_KAFKA_CONSUMER
        if hasFailed || (needsProbe && askAnyBroker() != RD_KAFKA_RESP_ERR_NO_ERROR) {
            throw BridgeError("Kafka: \(lastError ?? "all brokers are down")")
        }
    }

    private func handleEvents(
        milliseconds: Int32, report: (_ tag: Int, rd_kafka_resp_err_t) -> Void
    ) -> (hasError: Bool, hasFailed: Bool) {
        var (timeout, hasFailed) = (milliseconds, false)
        var hasError = false
        while let event = rd_kafka_queue_poll(events, timeout) {
            defer { rd_kafka_event_destroy(event) }
            timeout = 0
            if rd_kafka_event_type(event) == RD_KAFKA_EVENT_DR {
                while let message = rd_kafka_event_message_next(event)?.pointee {
                    report(Int(bitPattern: message._private), message.err)
                }
            } else if rd_kafka_event_type(event) == RD_KAFKA_EVENT_LOG {
                readLog(event)
            } else if rd_kafka_event_error(event) == RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN {
                hasFailed = true
            } else if rd_kafka_event_type(event) == RD_KAFKA_EVENT_ERROR {
                // The duration at the end would make every repetition look like a new error.
                lastError = String(nullable: rd_kafka_event_error_string(event))?
                    .split(separator: " (after ").first.map(String.init)
                hasFailed = hasFailed || rd_kafka_event_error_is_fatal(event) != 0
                hasError = true
            }
        }
        return (hasError, hasFailed)
    }

    /// Commits a consumer's offsets. `rd_kafka_commit` would not notice that the brokers are down.
    func commit() throws -> rd_kafka_resp_err_t {
        let responses = rd_kafka_queue_new(handle)
        defer { rd_kafka_queue_destroy(responses) }
        try Self.check(rd_kafka_commit_queue(handle, nil, responses, nil, nil))
        isCommitting = true
        let deadline = ContinuousClock.now + .seconds(60)
        while ContinuousClock.now < deadline {
            if let response = rd_kafka_queue_poll(responses, 100) {
                defer { rd_kafka_event_destroy(response) }
                isCommitting = false
                return rd_kafka_event_error(response)
            }
            try poll(milliseconds: 0)
        }
        throw BridgeError("Kafka: the commit of the group's offsets got no response in 60 s")
    }

    private func askAnyBroker() -> rd_kafka_resp_err_t {
        var metadata: UnsafePointer<rd_kafka_metadata>?
        defer { if let metadata { rd_kafka_metadata_destroy(metadata) } }
        return rd_kafka_metadata(handle, 0, nil, &metadata, 5000)
    }

    private func readLog(_ event: OpaquePointer) {
        var (facility, line) = (UnsafePointer<CChar>?.none, UnsafePointer<CChar>?.none)
        var level: Int32 = 0
        rd_kafka_event_log(event, &facility, &line, &level)
        guard let text = String(nullable: line) else { return }
        if level <= logLevel { Log.info("librdkafka", text) }
        if level == Self.warningLevel, text.contains("offset reset") {
            offsetReset = String(text.trimmingPrefix("[thrd:main]: "))
        }
    }
}
