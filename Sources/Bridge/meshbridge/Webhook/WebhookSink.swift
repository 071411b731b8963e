// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Posts each event to a URL.
actor WebhookSink: Sink {
    private static let inFlightMax = 8

    private let executor = BlockingExecutor("webhook")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: WebhookSettings
    private let encoder: CloudEventEncoder
    private var pool: CurlPool?
    /// Nil after a failure, so that the next attempt reads corrected secrets.
    private var requests: WebhookRequests?

    init(_ settings: WebhookSettings, encoder: CloudEventEncoder) {
        self.settings = settings
        self.encoder = encoder
    }

    var window: SendWindow { .onePerScope }

    /// Only connects, because the receiver would treat any request as an event.
    func check() throws { try WebhookRequests(settings).probe() }

    func open() throws {
        pool = try CurlPool(connections: Self.inFlightMax)
        requests = try WebhookRequests(settings)
    }

    func keepAlive() {}
    func close() { (pool, requests) = (nil, nil) }

    /// After a failure it starts no further request, but awaits those in flight.
    func send(_ deliveries: [Delivery], report: inout SendReport) throws {
        let pool = try pool.requireOpen()
        let requests = try self.requests.take() ?? WebhookRequests(settings)
        var unsent = deliveries.indices
        var failure: BridgeError?
        while !unsent.isEmpty || pool.inFlight > 0 {
            while pool.inFlight < Self.inFlightMax, let index = unsent.popFirst() {
                let delivery = deliveries[index]
                try pool.start(requests.post(encoder.encode(delivery), id: delivery.id), tag: index)
            }
            for (index, result) in try pool.poll() {
                do { report.outcomes[index] = try result.get().outcome } catch { failure = error }
                if report.outcomes[index] != .confirmed { unsent = 0..<0 }
            }
            try Task.checkCancellation()
        }
        if let failure { throw failure }
        if report.outcomes.allSatisfy({ $0 == .confirmed }) { self.requests = requests }
    }
}
