// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Matches the CloudEvents stored at a broker against an erasure (the permanent removal of
/// records), so that a sink can delete the broker's copies too.
package struct PublishedErasure: Sendable {
    package let event: FeedEvent
    private let matcher: ErasureMatcher?
    private let source: String?

    /// Returns nil unless the delivery is an erasure that requires searching the broker.
    ///
    /// The feed sends one event for each erased `key`. When these events carry `erased` (the hashed
    /// keys), the feed also sends an event without a `key` for the whole erasure. One search for
    /// the whole erasure is enough, so the events for single keys return nil.
    package init?(_ delivery: Delivery, encoder: CloudEventEncoder) {
        let event = delivery.event
        guard event.type == .erasure, event.key == nil || event.erased == nil else { return nil }
        self.event = event
        matcher = event.erased.map(ErasureMatcher.init)
        source = Self.attributes(of: encoder.encode(delivery))?.scalar("source")
    }

    /// Whether the erasure names a key. `covers` also checks when the version was written.
    package func matches(_ key: String) -> Bool {
        matcher?.matches(key) ?? (event.key?.utf8.elementsEqual(key.utf8) == true)
    }

    /// Whether to delete a stored event. Erasure events stay, as consumers may not have read them.
    package func covers(_ body: [UInt8]) -> Bool { Self.any(of: [self], covers: body) }

    package static func any(of erasures: [Self], covers body: [UInt8]) -> Bool {
        guard let attributes = attributes(of: body) else { return false }
        return erasures.contains { $0.covers(attributes: attributes) }
    }

    private func covers(attributes: JSONObject) -> Bool {
        guard attributes.scalar("source") == source,
            attributes.scalar("type") != CloudEventType.erased.rawValue,
            let key = attributes.scalar("subject")
        else { return false }
        guard let matcher, let beforeMs = event.erased?.beforeMs else { return matches(key) }
        // The erasure applies to versions written up to the time `beforeMs`. Timestamps have a
        // fixed width, so they compare as text. If `beforeMs` is too large to format, "~" sorts
        // after every timestamp. The matcher only compares `writtenMs` with `beforeMs`, so `.max`
        // can stand for any later time. The attribute "life" identifies one of the author's logs.
        let isAfterCutoff = attributes.scalar("time") ?? "" > Timestamp.rfc3339(beforeMs) ?? "~"
        return matcher.covers(
            key: key, writtenMs: isAfterCutoff ? .max : beforeMs,
            author: attributes.scalar("author"),
            generation: attributes.scalar("life"),
            sequence: attributes.scalar("logsequence").flatMap { UInt64($0) })
    }

    /// Parses a CloudEvent without its data, which comes last and may be nested too deeply.
    private static func attributes(of body: [UInt8]) -> JSONObject? {
        let data = body.firstRange(of: Array(#","datacontenttype":"#.utf8))
        return try? JSONObject(
            data.map { Array(body[..<$0.lowerBound]) + [UInt8(ascii: "}")] } ?? body)
    }
}

extension [Delivery] {
    /// Splits the deliveries into slices. An erasure affects earlier events, so it is sent alone.
    package func runsBetweenErasures(countMax: Int) -> [ArraySlice<Delivery>] {
        var (rest, runs) = (self[...], [ArraySlice<Delivery>]())
        while !rest.isEmpty {
            let count = Swift.max(
                1, rest.prefix(countMax).prefix { $0.event.type != .erasure }.count)
            runs.append(rest.prefix(count))
            rest = rest.dropFirst(count)
        }
        return runs
    }
}
