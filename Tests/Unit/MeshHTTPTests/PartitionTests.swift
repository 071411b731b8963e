// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshCrypto
import MeshLink
import MeshTrust
import Testing

@testable import Mesh
@testable import MeshHTTP

/// Each shard of the centre owns a hash range of sites. A feed across all shards has a cursor with
/// one `RANGE=CURSOR` part per shard. Here `a-b-1` and `c-d-2` are opaque cursors of single shards.
@Suite struct `The cursor of a change feed across shards` {
    /// The site `s2` hashes into the lower half, and `s1` into the upper.
    let halves = [SiteRange(0...0x7fff), SiteRange(0x8000...0xffff)]

    init() throws { try Sodium.start() }

    @Test func `keeps only the parts of the current ranges`() throws {
        #expect(try MergedCursor("a-b-1", ranges: [.all]).text == "a-b-1")
        #expect(try MergedCursor("a-b-1", ranges: halves).text == "")
        let stale = "0000-3fff=a-b-1,8000-ffff=c-d-2"
        #expect(try MergedCursor(stale, ranges: halves).text == "8000-ffff=c-d-2")
        #expect(throws: Problem.self) { try MergedCursor("8000=a-b-1", ranges: halves) }
    }

    @Test func `gives each scope to one range`() throws {
        let scopes = ["a@all": ["x": "1"], "a@site/s1": ["x": "2"], "a@site/s2": ["x": "3"]]
        let progress = FeedProgress(cursor: "8000-ffff=c-d-2", scopes: scopes)
        let cursor = try MergedCursor(progress.cursor, ranges: halves)
        let parts = halves.map {
            cursor.request(FeedRequest(start: .now, progress: progress), for: $0)
        }
        #expect(
            parts.map { $0.progress?.scopes.keys.sorted() } == [
                ["a@all", "a@site/s2"], ["a@site/s1"],
            ])
        #expect(parts.map(\.progress?.cursor) == [nil, "c-d-2"])
        // A range without a cursor must not skip to the end.
        #expect(parts.allSatisfy { $0.start == nil })
    }
}

/// Shards forward requests to each other in frames. A sender may have 4 frames outstanding, and the
/// receiver returns credit for more as it consumes them.
@Suite struct `A relayed call between shards` {
    @Test func `refuses data beyond its flow-control window`() {
        let call = RelayCall { _ in }
        let taken = (0...RelayFrame.window).map { _ in call.inlet.deliver([1], isLast: false) }
        #expect(taken == [true, true, true, true, false])
    }

    @Test func `carries a message of 32 MiB, and refuses a longer one`() async throws {
        for count in [RelayCall.messageBytesMax, RelayCall.messageBytesMax + 1] {
            let (credits, credit) = AsyncStream.makeStream(of: Void.self)
            let receiver = RelayCall { if case .credit = $0 { credit.yield() } }
            let sender = RelayCall { body in
                guard case .data(let bytes, let isLast) = body else { return }
                #expect(receiver.inlet.deliver(bytes, isLast: isLast))
            }
            let returning = Task { for await _ in credits { sender.inlet.credit() } }
            defer { returning.cancel() }
            async let received = try? receiver.expect().count
            try await sender.send([UInt8](repeating: 7, count: count))
            #expect(await received == (count == RelayCall.messageBytesMax ? count : nil))
        }
    }
}
