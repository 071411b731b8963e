// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOCore
internal import NIOHTTP1

/// Merges the change feeds of all shards of the centre into one. Each hash range of sites is
/// assigned to a shard, and is read with a request of its own. The merged cursor has one position
/// for each range.
struct FleetFeed: Sendable {
    /// The interval for retrying an unavailable shard and for checking the shard map for changes.
    private static let retryDelay = Duration.seconds(1)

    private enum Event: Sendable {
        case page(FeedPage)
        case unavailable(MissingRange)
    }

    private let forwarder: ShardForwarder
    private let shares: [PartitionMap.Share]
    /// The client's request, narrowed to each range in `assignments`.
    private let calls: [Call]
    private let start: FleetCursor
    private let follows: Bool
    private var partitions: PartitionService { forwarder.resources.partitions }

    /// Splits the request by range and validates the results, which reads the database.
    init(_ call: Call, forwarder: ShardForwarder) throws {
        let resources: Resources = forwarder.resources
        let request = try call.request.json(
            FeedRequest.self,
            members: [
                "namespaces", "sites", "prefix", "follow", "start", "reset", "progress", "erasures",
                "keyed",
            ])
        let shares = resources.partitions.map.shares
        let start = try FleetCursor(request.progress?.cursor, ranges: shares.map(\.range))
        calls = try shares.map { share in
            var part = call.request
            part.body = Array(try JSONEncoder().encode(start.request(request, for: share.range)))
            try resources.changes.changes.validate(
                part.body, access: call.access, share: share.range)
            return Call(
                request: part, pathValues: call.pathValues, access: call.access, share: share.range)
        }
        (self.forwarder, self.shares, self.start) = (forwarder, shares, start)
        follows = request.follow ?? true
    }

    /// Sums the shards' backlogs. It fails if one is missing, so that lag is never understated.
    func backlog() async throws -> Response {
        let (values, missing) = await partitions.gather { partition in
            var parts: [FeedBacklog] = []
            for (share, call) in zip(shares, calls) where share.owner == partition {
                parts.append(try await forwarder.response(to: call, from: partition).decoded())
            }
            return parts
        }
        if let gap = missing.first { throw Problem(.partitionUnavailable, gap.message) }
        let all = values.values.joined()
        return try .json(
            FeedBacklog(
                events: all.map(\.events).reduce(0, &+), oldestMs: all.compactMap(\.oldestMs).max())
        )
    }

    func pages() throws -> Response {
        var response = Response(
            status: .ok,
            headers: [.contentType: "application/x-ndjson", .cacheControl: "no-store"],
            body: .stream { try await merge(into: $0) })
        response.isEndless = follows
        return response
    }

    /// One task writes all pages, so no cursor can overtake the events that it covers.
    private func merge(into writer: ResponseWriter) async throws {
        // The stream stays small, as each reader waits until its last event has been written. An
        // element is the index of a range and its event, or nil at the end of that range's feed.
        let (events, sink) = AsyncThrowingStream.makeStream(of: (Int, Event?).self)
        let written = shares.map { _ in AsyncStream.makeStream(of: Void.self) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            for index in shares.indices {
                group.addTask {
                    do {
                        try await read(index) { event in
                            sink.yield((index, event))
                            for await _ in written[index].stream { return }
                            throw CancellationError()
                        }
                        // The shard's feed has ended. If the client follows new changes, end the
                        // whole response, so that it reconnects with its progress.
                        if follows { sink.finish() } else { sink.yield((index, nil)) }
                    } catch { sink.finish(throwing: error) }
                }
            }
            group.addTask {
                while partitions.map.shares == shares,
                    (try? await Task.sleep(for: Self.retryDelay)) != nil
                {}
                sink.finish(throwing: RelayFailure("the shards have changed"))
            }
            var (cursor, open) = (start, shares.count)
            var (behind, missing) = (Set(shares.indices), [Int: MissingRange]())
            for try await (index, event) in events {
                var page = FeedPage(events: [], progress: .init(cursor: ""), caughtUp: false)
                switch event {
                case .page(let received):
                    (page, missing[index]) = (received, nil)
                    cursor[shares[index].range] = page.progress.cursor
                case .unavailable(let gap): missing[index] = gap
                case nil:
                    open -= 1
                    if open == 0 { return } else { continue }
                }
                if page.caughtUp { behind.remove(index) } else { behind.insert(index) }
                (page.progress.cursor, page.caughtUp) = (cursor.text, behind.isEmpty)
                page.missing =
                    missing.isEmpty ? nil : missing.sorted { $0.key < $1.key }.map(\.value)
                var json = JSONWriter()
                page.write(to: &json)
                json.endLine()
                try await writer.write(ByteBuffer(bytes: json.bytes))
                written[index].continuation.yield()
            }
        }
    }

    /// Reads one range's feed. Until that has begun, a failure is reported and retried.
    private func read(_ index: Int, emit: @escaping @Sendable (Event) async throws -> Void)
        async throws
    {
        while true {
            var failure: (any Error)?
            var produce: (@Sendable (ResponseWriter) async throws -> Void)?
            if let owner = shares[index].owner {
                do {
                    let response = try await forwarder.response(to: calls[index], from: owner)
                    guard case .stream(let stream) = response.body else {
                        throw try response.decoded(as: Problem.self)
                    }
                    produce = stream
                } catch { failure = error }
            }
            if let produce {
                // A shard writes each page as one chunk.
                return try await produce(
                    ResponseWriter { part in
                        let page = try MeshJSON.decode(
                            FeedPage.self, from: Data(part.readableBytesView))
                        try await emit(.page(page))
                    })
            }
            try await emit(.unavailable(MissingRange(shares[index], failure)))
            guard follows else { return }
            try await Task.sleep(for: Self.retryDelay)
        }
    }
}
