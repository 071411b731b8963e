// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules

/// The end of the change feed, and where in the feed each namespace has changed.
struct FeedTail {
    private typealias Span = (after: FeedPosition, through: FeedPosition)

    private static let namespacesMax: Int = 4096
    /// Beyond this number, a namespace's oldest two spans merge with what lies between them.
    private static let spansMax: Int = 64

    private(set) var position: FeedPosition
    /// Up to this position, any namespace may have changed anywhere.
    private var knownAfter: FeedPosition
    /// The runs of consecutive transactions that touched each namespace, the oldest first.
    private var spans: [String: [Span]] = [:]

    init(at position: FeedPosition) {
        self.position = position
        knownAfter = position
    }

    func skipUnchanged(_ namespace: String, after start: FeedPosition) -> FeedPosition {
        guard start >= knownAfter else { return start }
        return max(start, spans[namespace]?.first { $0.through > start }?.after ?? position)
    }

    mutating func advance(to end: FeedPosition, touching touched: TouchedKeys) -> FeedUpdate {
        let before: FeedPosition = position
        position = max(position, end)
        for scope in touched.scopes where before < position {
            Self.append((before, position), to: &spans[scope.namespace, default: []])
        }
        if touched.areUnknown || spans.count > Self.namespacesMax {
            spans = [:]
            knownAfter = position
        }
        return FeedUpdate(after: before, through: position, touched: touched)
    }

    private static func append(_ span: Span, to spans: inout [Span]) {
        if let last: Span = spans.last, last.through >= span.after {
            spans[spans.count - 1].through = span.through
        } else {
            spans.append(span)
        }
        guard spans.count > spansMax else { return }
        let oldest: Span = spans.removeFirst()
        spans[0].after = oldest.after
    }
}
