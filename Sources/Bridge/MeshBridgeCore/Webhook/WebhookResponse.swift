// SPDX-License-Identifier: Apache-2.0

/// A receiver's response. Only the status decides the outcome; the body merely explains it.
package struct WebhookResponse: Sendable {
    private static let detailBytesMax = 300
    /// These statuses mean that the event itself is invalid, so it is not retried.
    private static let refusals = [400, 409, 413, 415, 422]
    private static let gone = 410

    private let status: Int
    private let retryAfter: Duration?
    private let body: [UInt8]

    package init(status: Int, retryAfter: Duration?, body: [UInt8]) {
        self.status = status
        self.retryAfter = retryAfter
        self.body = body
    }

    package var outcome: DeliveryOutcome {
        if (200..<300).contains(status) { return .confirmed }
        if Self.refusals.contains(status) { return .refused(reason) }
        return status == Self.gone ? .halted(reason) : .deferred(reason, retryAfter: retryAfter)
    }

    private var reason: String {
        let words = body.prefix(Self.detailBytesMax).split { $0 <= 0x20 || $0 == 0x7f }
        let detail = String(decoding: Array(words.joined(separator: [0x20])), as: UTF8.self)
        return "the webhook responded \(status)" + (detail.isEmpty ? "" : ": \(detail)")
            + (body.count > Self.detailBytesMax ? "…" : "")
    }
}
