// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOCore
internal import NIOHTTP1

/// Merges the change feeds of all shards of the central servers. Each shard owns hash ranges of
/// sites. Every range is read with a separate request, and has a separate position in the merged
/// cursor.
struct MergedFeed: Sendable {
    /// The interval for retrying an unavailable shard and for checking the shard map for changes.
    private static let retryDelay = Duration.seconds(1)

    private enum Event: Sendable {
        case page(FeedPage)
        case unavailable(MissingRange)
    }

    private let forwarder: ShardForwarder
    private let assignments: [ShardMap.OwnedRange]
    /// The client's request, narrowed to each range in `assignments`.
    private let rangeCalls: [Call]
    private let start: MergedCursor
    private let follows: Bool
    private let selection: SiteSelection
    private let access: Access
    private var shards: ShardService { forwarder.resources.shards }

    /// Splits the request by range and validates the results, which reads the database.
    init(_ call: Call, forwarder: ShardForwarder) throws {
        let resources: Resources = forwarder.resources
        let request = try call.request.json(
            FeedRequest.self,
            members: [
                "namespaces", "sites", "prefix", "follow", "start", "reset", "progress", "erasures",
                "keyed",
            ])
        let assignments = resources.shards.map.ownedRanges
        let start = try MergedCursor(request.progress?.cursor, ranges: assignments.map(\.range))
        rangeCalls = try assignments.map { assignment in
            var rangeRequest = call.request
            rangeRequest.body = Array(
                try JSONEncoder().encode(start.request(request, for: assignment.range)))
            try resources.changes.service.validate(
                rangeRequest.body, access: call.access, siteRange: assignment.range)
            return Call(
                request: rangeRequest, pathValues: call.pathValues, access: call.access,
                siteRange: assignment.range)
        }
        (self.forwarder, self.assignments, self.start) = (forwarder, assignments, start)
        follows = request.follow ?? true
        selection = SiteSelection(
            namespaces: request.namespaces ?? [], sites: .among(Set(request.sites ?? [])))
        access = call.access
    }

    /// Sums the shards' backlogs. An unavailable shard is an error, because the sum would be low.
    func backlog() async throws -> Response {
        let (values, missing) = await shards.gather { shard in
            var backlogs: [FeedBacklog] = []
            for (assignment, call) in zip(assignments, rangeCalls) where assignment.owner == shard {
                backlogs.append(try await forwarder.response(to: call, from: shard).decoded())
            }
            return backlogs
        }
        if let missingRange = missing.first {
            throw Problem(.partitionUnavailable, missingRange.message)
        }
        let all = values.values.joined()
        return try .json(
            FeedBacklog(
                events: all.map(\.events).reduce(0, &+), oldestMs: all.compactMap(\.oldestMs).max())
        )
    }

    func pages() async throws -> Response {
        var response = Response.stream(type: "application/x-ndjson") { try await merge(into: $0) }
        response.isEndless = follows
        return try await forwarder.resources.notices.annotated(
            response, selection, spansShards: true, as: access)
    }

    /// One task writes all pages, so no cursor can overtake the events that it covers.
    private func merge(into writer: ResponseWriter) async throws {
        // `events` carries a range's index and an event, or nil when the range's feed ends. Each
        // reader then waits on `writeSignals` until the event is written, so `events` stays small.
        let (events, sink) = AsyncThrowingStream.makeStream(of: (Int, Event?).self)
        let writeSignals = assignments.map { _ in AsyncStream.makeStream(of: Void.self) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            for index in assignments.indices {
                group.addTask {
                    do {
                        try await read(index) { event in
                            sink.yield((index, event))
                            for await _ in writeSignals[index].stream { return }
                            throw CancellationError()
                        }
                        // The shard's feed has ended. A client that follows new changes would miss
                        // this shard's events, so end the response and let the client reconnect.
                        if follows { sink.finish() } else { sink.yield((index, nil)) }
                    } catch { sink.finish(throwing: error) }
                }
            }
            group.addTask {
                while shards.map.ownedRanges == assignments,
                    (try? await Task.sleep(for: Self.retryDelay)) != nil
                {}
                sink.finish(throwing: RelayFailure("the shards have changed"))
            }
            var (cursor, openCount) = (start, assignments.count)
            var (behind, missing) = (Set(assignments.indices), [Int: MissingRange]())
            for try await (index, event) in events {
                var page = FeedPage(events: [], progress: .init(cursor: ""), caughtUp: false)
                switch event {
                case .page(let received):
                    (page, missing[index]) = (received, nil)
                    cursor[assignments[index].range] = page.progress.cursor
                case .unavailable(let missingRange): missing[index] = missingRange
                case nil:
                    openCount -= 1
                    if openCount == 0 { return } else { continue }
                }
                if page.caughtUp { behind.remove(index) } else { behind.insert(index) }
                (page.progress.cursor, page.caughtUp) = (cursor.text, behind.isEmpty)
                page.missing =
                    missing.isEmpty ? nil : missing.sorted { $0.key < $1.key }.map(\.value)
                var json = JSONWriter()
                page.write(to: &json)
                json.endLine()
                try await writer.write(ByteBuffer(bytes: json.bytes))
                writeSignals[index].continuation.yield()
            }
        }
    }

    /// Reads one range's feed. A failure to open the feed is emitted, and retried if `follows`.
    private func read(_ index: Int, emit: @escaping @Sendable (Event) async throws -> Void)
        async throws
    {
        while true {
            var failure: (any Error)?
            var produce: (@Sendable (ResponseWriter) async throws -> Void)?
            if let owner = assignments[index].owner {
                do {
                    let response = try await forwarder.response(to: rangeCalls[index], from: owner)
                    guard case .stream(let stream) = response.body else {
                        throw try response.decoded(as: Problem.self)
                    }
                    produce = stream
                } catch { failure = error }
            }
            if let produce {
                // A shard writes each page as one chunk.
                return try await produce(
                    ResponseWriter { chunk in
                        let page = try MeshJSON.decode(
                            FeedPage.self, from: Data(chunk.readableBytesView))
                        try await emit(.page(page))
                    })
            }
            try await emit(.unavailable(MissingRange(assignments[index], failure)))
            guard follows else { return }
            try await Task.sleep(for: Self.retryDelay)
        }
    }
}
