// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Posts each event to a URL. The events of one scope are sent in order, one at a time.
actor WebhookSink: Sink {
    private static let lanes: UInt = 8
    private static let attemptsMax = 3
    private static let rememberedMax = 10_000
    /// The statuses that blame the event. All others are retried.
    private static let refusals = [400, 409, 413, 415, 422]

    private let broker: Broker
    private let secretFile: String
    private let encoder: CloudEventEncoder
    private var session: (client: WebClient, signer: WebhookSigner, headers: [(String, String)])?
    /// What an interrupted batch has delivered. Without it, an unreliable receiver might never
    /// get to the end of a batch.
    private var delivered = Set<String>()

    init(_ broker: Broker, secretFile: String, encoder: CloudEventEncoder) {
        self.broker = broker
        self.secretFile = secretFile
        self.encoder = encoder
    }

    /// A request would be an event, so this only connects.
    func check() async throws {
        try open()
        close()
        try await Dialer.probe(broker)
    }

    func open() throws {
        let address = broker.addresses[0]
        let credentials = broker.credentials
        let endpoint: Endpoint =
            broker.usesTLS
            ? .https(
                host: address.host, port: address.port, token: nil, authority: credentials.caFile)
            : .http(host: address.host, port: address.port, token: nil)
        var headers = [
            ("Content-Type", CloudEventEncoder.contentType), ("User-Agent", "meshbridge"),
        ]
        if let password = try credentials.password() {
            let pair = credentials.username.map { Data("\($0):\(password)".utf8) }
            headers.append(
                (
                    "Authorization",
                    pair.map { "Basic \($0.base64EncodedString())" } ?? "Bearer \(password)"
                ))
        }
        session = (
            WebClient(endpoint, timeout: .seconds(30)),
            try WebhookSigner(secrets: try TextFile.read(secretFile)), headers
        )
    }

    func keepAlive() {}
    func close() { session = nil }

    func write(_ deliveries: [Delivery]) async throws -> [Rejection] {
        if delivered.count > Self.rememberedMax { delivered = [] }
        let lanes = Dictionary(grouping: deliveries.filter { !delivered.contains($0.id) }) {
            $0.event.scope.hashValue.magnitude % Self.lanes
        }
        let rejections = try await withThrowingTaskGroup(of: [Rejection].self) { group in
            for lane in lanes.values { group.addTask { try await self.send(lane) } }
            var all: [Rejection] = []
            for try await rejections in group { all += rejections }
            return all
        }
        delivered = []
        return rejections
    }

    private func send(_ lane: [Delivery]) async throws -> [Rejection] {
        var rejections: [Rejection] = []
        for delivery in lane {
            var backoff = Backoff()
            for attempt in 1... {
                do {
                    if let reason = try await post(delivery) {
                        rejections.append(Rejection(delivery, reason: reason))
                    } else {
                        delivered.insert(delivery.id)
                    }
                    break
                } catch  where attempt < Self.attemptsMax {
                    try await Task.sleep(for: backoff.next(jitter: .random(in: 0...1)))
                }
            }
        }
        return rejections
    }

    /// Returns the reason if the receiver refuses the event.
    private func post(_ delivery: Delivery) async throws -> String? {
        let (client, signer, headers) = try session.orClosed()
        let body = encoder.encode(delivery)
        let signature = signer.headers(
            id: delivery.id, seconds: WallClock.milliseconds / 1000, body: body)
        let path = broker.addresses[0].path
        do {
            let (status, detail) = try await client.post(
                path.hasPrefix("/") ? path : "/" + path, headers: headers + signature, body: body,
                idempotencyKey: delivery.id)
            if (200..<300).contains(status) { return nil }
            let reason = "the webhook responded \(status)" + (detail.isEmpty ? "" : ": \(detail)")
            guard Self.refusals.contains(status) else { throw BridgeError(reason) }
            return reason
        } catch ClientError.unreachable(let why) {
            throw BridgeError("cannot reach the webhook: \(why)")
        }
    }
}
