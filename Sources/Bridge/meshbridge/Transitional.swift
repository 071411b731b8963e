// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

extension Sink {
    var window: SendWindow { .batch }
    func write(_ deliveries: [Delivery]) async throws -> [Rejection] { throw BridgeError("ported") }
    func send(_ deliveries: [Delivery], report: inout SendReport) async throws {
        let refused = try await write(deliveries)
        report.outcomes = deliveries.map { delivery in
            refused.first { $0.delivery.id == delivery.id }.map { .refused($0.reason) }
                ?? .confirmed
        }
    }
}

extension Source { func keepAlive() async throws {} }
