// SPDX-License-Identifier: Apache-2.0

/// What a target did with one delivery.
package enum DeliveryOutcome: Equatable, Sendable {
    case confirmed
    /// The target rejected the event itself, so a retry would fail too.
    case refused(String)
    /// The target did not take the event, but may later. It can name the earliest time.
    case deferred(String, retryAfter: Duration? = nil)
    /// The target wants no further events until an operator resumes the sink.
    case halted(String)
}

/// The outcomes of one `Sink.send`. They stay valid even if that call throws.
package struct SendReport: Sendable {
    /// One element for each delivery. Nil means that it was not sent, or got no response.
    package var outcomes: [DeliveryOutcome?]

    package init(count: Int) { outcomes = Array(repeating: nil, count: count) }

    var isAllConfirmed: Bool {
        outcomes.allSatisfy { if case .confirmed = $0 { true } else { false } }
    }

    package var hasRefusal: Bool {
        outcomes.contains { if case .refused = $0 { true } else { false } }
    }

    /// Removes record keys, which can be personal data, from the reasons that reach the status.
    package mutating func redactKeys(of deliveries: [Delivery]) {
        for index in outcomes.indices.prefix(deliveries.count) {
            switch outcomes[index] {
            case .deferred(let reason, let delay):
                let redacted: String = KeyRedaction(deliveries[index].event).applied(to: reason)
                outcomes[index] = .deferred(redacted, retryAfter: delay)
            case .halted(let reason):
                outcomes[index] = .halted(KeyRedaction(deliveries[index].event).applied(to: reason))
            case .confirmed, .refused, nil: break
            }
        }
    }

    package var hasProgress: Bool { outcomes.contains(.confirmed) || hasRefusal }
}

/// How many deliveries a sink can send at once without reordering the events of a scope (a
/// namespace, or one site's part of it).
package enum SendWindow: Equatable, Sendable {
    /// Any number, because after deferring a delivery the target accepts no later one of its scope.
    case batch
    /// One for each scope, because the target accepts or defers each delivery separately.
    case onePerScope
}
