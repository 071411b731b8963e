// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// `POST /v1/changes`: the change feed in pages, with progress that any server can resume from.
struct FeedPageResource: Sendable {
    let changes: ChangeService
    let feeds: Quota
    let notices: SiteNotices

    func post(_ call: Call) async throws -> Response {
        let claim = try feeds.claimFeed(for: call.access)
        let (pager, filter, warning) = try changes.pager(
            for: call.request.body, access: call.access, siteRange: call.siteRange)
        let response: Response = .feed(
            "application/x-ndjson", follows: pager.connection.follows, claim: claim,
            warning: warning
        ) { writer in
            var sender = PageSender(pager: pager, writer: writer)
            repeat { try await sender.catchUp() } while await sender.pager.connection.wait()
        }
        let selection = SiteSelection(namespaces: filter.namespaces, sites: .among(filter.sites))
        return try await notices.annotated(response, selection, as: call.access)
    }

    func backlog(_ call: Call) throws -> Response {
        try .json(
            try changes.backlog(
                for: call.request.body, access: call.access, siteRange: call.siteRange))
    }
}

extension FeedPageResource {
    static let routes: [Route] = [
        Route(
            .POST, "/v1/changes",
            summary: "Stream changes in pages, with progress that any server can resume from.",
            permission: .authenticated, placement: .feed { try await $0.pages() }, disk: .reads,
            traits: [.unaudited],
            body: .json(FeedSchemas.request, limit: .progress),
            responses: [
                .status(
                    200, "The pages.",
                    content: [
                        "application/x-ndjson": .lines(
                            of: FeedSchemas.page, "One `FeedPage` per line.")
                    ])
            ],
            handler: .task { try await $0.feedPages.post($1) }),
        Route(
            .POST, "/v1/changes/backlog",
            summary: "Measure what a consumer has not read yet.",
            permission: .authenticated, placement: .feed { try await $0.backlog() }, disk: .reads,
            traits: [.unaudited],
            body: .json(FeedSchemas.request, limit: .progress),
            responses: [.json(200, "The backlog.", schema: FeedSchemas.backlog)],
            handler: .task { try $0.feedPages.backlog($1) }),
    ]
}

/// Sends one client its pages.
private struct PageSender {
    /// The least time between two reads of a feed that has caught up. The writes in between share
    /// a page, which bounds the cost of a consumer.
    private static let interval = Duration.milliseconds(30)

    var pager: FeedPager
    let writer: ResponseWriter
    /// When the client last heard that it had caught up; nil if it has had other pages since.
    var lastCaughtUp: ContinuousClock.Instant?
    var nextRead = ContinuousClock.now

    mutating func catchUp() async throws {
        if nextRead > .now { try await Task.sleep(until: nextRead) }
        while true {
            let (events, isCaughtUp) = try pager.next()
            // A page without events waits for the next heartbeat. Otherwise a client that stores
            // its progress in the mesh would trigger a new page with every write.
            let isQuiet = lastCaughtUp.map { .now - $0 < ChangeHub.heartbeat } ?? false
            if !events.isEmpty || !isCaughtUp || !isQuiet {
                var json = JSONWriter()
                pager.takePage(events, isCaughtUp: isCaughtUp).write(to: &json)
                json.endLine()
                try await writer.write(ByteBuffer(bytes: json.bytes))
                lastCaughtUp = isCaughtUp ? .now : nil
            }
            if isCaughtUp { break }
            try await pager.connection.pause()
        }
        nextRead = .now + Self.interval
    }
}

extension BodyLimit {
    /// A request with the progress of about 600,000 logs.
    static let progress = Self(bytes: 30 << 20)
}
