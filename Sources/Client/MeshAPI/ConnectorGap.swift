// SPDX-License-Identifier: Apache-2.0

/// The events or messages that a bridge connector has lost since an operator last acknowledged any.
package struct ConnectorGap: Codable, Equatable, Sendable {
    private static let messagesMax = 5

    /// Changes with every loss, so that an acknowledgement covers only what the operator saw.
    package let id: String
    /// The latest distinct descriptions, oldest first.
    package let messages: [String]
    package let count: UInt32
    package let sinceMs: UInt64

    package init(id: String, message: String, nowMs: UInt64, after earlier: ConnectorGap?) {
        self.id = id
        let others = earlier?.messages.filter { $0 != message } ?? []
        messages = Array((others + [message]).suffix(Self.messagesMax))
        count = UInt32(clamping: UInt64(earlier?.count ?? 0) + 1)
        sinceMs = earlier?.sinceMs ?? nowMs
    }

    package var summary: String {
        messages.joined(separator: "; ") + (count > messages.count ? " (\(count) reports)" : "")
    }
}
