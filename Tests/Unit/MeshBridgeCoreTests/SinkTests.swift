// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshAPI
import MeshBridgeCore
import Testing

func change(_ key: String, merge: String = "register", origin: String? = nil) -> FeedEvent {
    var event = marker(.change, id: "id-\(key)")
    (event.key, event.merge, event.origin) = (key, merge, origin)
    (event.contentType, event.text) = ("application/json", "1")
    return event
}

private func marker(_ type: FeedEvent.Kind, id: String) -> FeedEvent {
    FeedEvent(type: type, id: id, scope: "menu@site/s1", namespace: "menu", site: "s1")
}

/// Tests how a sink selects, routes and encodes change feed events, and stores its feed position
/// (its progress). A snapshot resends all current values between `reset` and `complete` markers.
@Suite struct SinkTests {
    @Test func `writes from the sink's own broker are skipped, except in a snapshot`() {
        // The snapshot has the ID "r", which is appended to the IDs of the values that it resends.
        // The log entry "d" is not part of the snapshot.
        var planner = DeliveryPlanner(skippedOrigins: ["own"])
        let deliveries = planner.deliveries(for: [
            change("a", origin: "own"), change("b", origin: "other"), marker(.reset, id: "r"),
            change("c", origin: "own"), change("d", merge: "log"), marker(.complete, id: "r"),
            change("e"),
        ])
        #expect(
            deliveries.map(\.id) == ["id-b", "r-reset", "id-c-r", "id-d", "r-complete", "id-e"])
        #expect(deliveries.map(\.snapshot) == [nil, "r", "r", nil, "r", nil])
    }

    @Test func `a key is escaped so that it adds no subject levels or wildcards`() throws {
        let event = change("a.*/+# \u{e9}%")
        let subject = try Route("x.{site}.{key}", syntax: .dotted).destination(of: event)
        #expect(subject == "x.s1.a%2E%2A/%2B%23%20%C3%A9%25")
        let topic = try Route("x/{key}", syntax: .slashed)
        #expect(topic.destination(of: event) == "x/a.%2A/%2B%23%20%C3%A9%25")
        #expect(topic.destination(of: marker(.reset, id: "r")) == "x/_")
    }

    @Test func `a value that only claims to be JSON cannot break out of its CloudEvent`() throws {
        var event = change("k")
        (event.text, event.writtenMs) = (#"1,"id":"forged""#, 951_782_400_007)
        let encoder = CloudEventEncoder(BridgeIdentity(meshID: "m", site: "", bridge: ""))
        let members = try JSONDecoder()
            .decode([String: String].self, from: Data(encoder.encode(Delivery(event))))
        #expect(members["id"] == "id-k")
        #expect(members["source"] == "holdfast://m/menu@site/s1")
        #expect(members["time"] == "2000-02-29T00:00:00.007Z")
        #expect(members["data_base64"] == Data(event.body).base64EncodedString())
        #expect(Timestamp.rfc3339(.max) == nil)
    }

    @Test func `merging feed pages preserves the removal of a progress entry`() {
        var batch = PageBatch()
        for scopes: [String: [String: String?]] in [
            ["s": ["a": "1", "b": "1"]], ["s": ["a": nil]],
        ] {
            let update = FeedProgressUpdate(cursor: "c", scopes: scopes)
            batch.add(FeedPage(events: [], progress: update, caughtUp: false))
        }
        #expect(batch.progress?.scopes == ["s": ["a": nil, "b": "1"]])
    }

    @Test func `a changed snapshot setting requests a reset until the sink has caught up`() throws {
        func filter(_ more: String) throws -> FeedFilter {
            try settings("sinks: {a: {type: mqtt, url: 'mqtt://a', namespaces: a, \(more)}}")
                .sinks[0].filter
        }
        // A new sink saves its settings once. After that, moving only the cursor needs no save.
        var first = SinkProgress(FeedProgress(), filter: try filter("start: now"))
        #expect(first.request.start == .now && first.request.progress == nil)
        first.advance(by: FeedProgressUpdate(cursor: "1"), isCaughtUp: true)
        #expect(first.needsSaving)
        _ = first.takeUnsaved()
        first.advance(by: FeedProgressUpdate(cursor: "2"), isCaughtUp: true)
        #expect(!first.needsSaving)
        #expect(first.request.progress == FeedProgress(cursor: "2"))

        // It restarts with a changed `snapshot` setting, which asks the feed for a reset.
        var second = SinkProgress(first.progress, filter: try filter("snapshot: 2"))
        second.advance(by: FeedProgressUpdate(cursor: "3"), isCaughtUp: false)
        #expect(second.request.reset == true)
        second.advance(by: FeedProgressUpdate(cursor: "4"), isCaughtUp: true)
        #expect(second.request.reset == false)
    }

    @Test func `a journal that is cut off at any record yields the last complete progress`() throws
    {
        var stored: [String: [UInt8]] = [:]
        func load() throws -> (RecordJournal, FeedProgress) {
            var journal = RecordJournal()
            for (key, value) in stored.sorted(by: { $0.key < $1.key }) {
                try journal.load(key: key, value: value)
            }
            let progress = journal.finishLoading()
            return (journal, progress)
        }
        var (journal, progress) = try load()
        var sizes: [Int] = []
        for step in 0..<60 {
            // Two of the updates are too large for one record.
            let entries = (0..<(step % 25 == 12 ? 300 : 1)).map { number -> (String, String?) in
                ("\(step)-\(number)", String(repeating: "x", count: 200))
            }
            let update = FeedProgressUpdate(
                cursor: "\(step)", scopes: ["s": Dictionary(uniqueKeysWithValues: entries)])
            let before = progress
            progress.advance(by: update)
            let records = try journal.records(for: update, of: progress, nonce: "n\(step)")
            // A crash before any of these writes must leave the previous progress readable.
            for (key, value) in records {
                #expect(try load().1 == before)
                #expect(value.count <= 64 << 10)
                stored[key] = value
            }
            sizes.append(records.count)
            journal.finishWriting(succeeded: true)
            #expect(try load().1 == progress)
            if step == 40 { journal = try load().0 }  // Simulate a restart.
        }
        // Some saves spanned several records, but most were incremental and needed only one.
        #expect(sizes.max() ?? 0 > 2)
        #expect(sizes.count { $0 > 1 } < 8)
    }
}
