// SPDX-License-Identifier: Apache-2.0

/// What a target did with one delivery.
package enum DeliveryOutcome: Equatable, Sendable {
    case confirmed
    /// The target blames the event, so a repetition would fail too.
    case refused(String)
    /// The target did not take the event, but may later. It can name the earliest time.
    case deferred(String, retryAfter: Duration? = nil)
    /// The target wants no further events until an operator resumes the sink.
    case halted(String)
}

/// The outcomes of one call of a sink, which stay valid when the call ends with an error.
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

    /// Removes each delivery's key from the reason why it was deferred or halted.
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

    /// Whether the target confirmed or refused anything.
    package var hasProgress: Bool { outcomes.contains(.confirmed) || hasRefusal }
}

/// Which deliveries a sink can take in one call without risk to their order.
package enum SendWindow: Equatable, Sendable {
    /// The target accepts no delivery after an earlier one of its scope that it has deferred.
    case batch
    /// The target decides on each delivery separately, so a call has at most one for each scope.
    case onePerScope
}
