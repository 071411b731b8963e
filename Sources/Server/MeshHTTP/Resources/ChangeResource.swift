// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// `/v1/changes`: the change feed as server-sent events or as lines of JSON.
struct ChangeResource: Sendable {
    let changes: ChangeService
    let feeds: Allowance
    let isLegacy: Bool

    func get(_ call: Call) throws -> Response {
        let request = call.request
        let follows = try call.flag("follow", code: .badFollow)
        let format = FeedFormat(
            isNDJSON: call.accepts("application/x-ndjson"), isLegacy: isLegacy,
            hasValues: try call.flag("values", code: .badValues))
        let filter = try ChangeFilter(
            namespaces: call.namespaces, site: call.site, prefix: request.parameter("prefix") ?? "",
            access: call.access)
        let warning: String? = try changes.resolve(filter, awaitsNamespaces: follows)
        let (reader, notice) = try resume(request, filter, format: format)
        let claim = try feeds.claimFeed(for: call.access)
        let subscription = try changes.subscribe(to: filter)
        let type = format.isNDJSON ? "application/x-ndjson" : "text/event-stream"
        var response = Response(
            status: .ok, headers: [.contentType: type, .cacheControl: "no-store"],
            body: .stream { writer in
                defer { claim.release() }
                if let notice { try await writer.write(notice) }
                var sender = FeedSender(reader: reader, format: format, writer: writer)
                try await sender.catchUp(isFirst: true)
                guard follows else { return }
                // The next write detects a client that has gone: a heartbeat at the latest.
                for await _ in subscription.wakes {
                    sender.reader.skipUnrelated(to: subscription)
                    try await sender.catchUp(isFirst: false)
                }
            })
        response.isEndless = follows
        if let warning { response.addWarning(warning) }
        return response
    }

    /// A browser cannot read why a connection was refused. If its cursor is of no use, it receives
    /// a notice and the feed from the beginning.
    private func resume(
        _ request: Request, _ filter: ChangeFilter, format: FeedFormat
    ) throws -> (reader: ChangeReader, notice: ByteBuffer?) {
        let last = request.headers[.lastEventID].flatMap { $0.isEmpty ? nil : $0 }
        do {
            return (try changes.reader(filter, since: last ?? request.parameter("since")), nil)
        } catch let error as MeshError where error.code == .cursorGone {
            guard last != nil, !format.isNDJSON else { throw error }
            return (
                try changes.reader(filter, since: nil), try format.gone(Problem(reporting: error))
            )
        }
    }
}

extension ChangeResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/changes",
            summary: "Stream past and future changes.",
            permission: .authenticated,
            parameters: [
                .namespaces, .site, .prefix,
                .query(
                    "since",
                    "Resume after this cursor, which comes from a change, a checkpoint or a list. `now` skips existing changes.",
                    schema: .string(matching: "(now|\(Syntax.cursor))")),
                .query(
                    "follow", "Whether to keep the stream open for new changes.",
                    schema: .trueOrFalse),
                .values,
                .header(
                    "Last-Event-ID", "The same as `since`. Browsers send it when they reconnect.",
                    schema: .string(matching: "(|\(Syntax.cursor))")),
            ],
            responses: [
                .status(
                    200, "Changes, with periodic checkpoints to resume from.",
                    content: [
                        "text/event-stream": .anything,
                        "application/x-ndjson": .lines(
                            of: RecordSchemas.record, "One `Record` or checkpoint per line."),
                    ])
            ],
            handler: .task { try $0.changes.get($1) })
    ]
}

extension Allowance {
    /// Counts one open feed or live query against a client's share.
    func claimFeed(for access: Access) throws -> Claim {
        let claim = Claim(on: self, for: access.owner)
        guard claim.take(1) else {
            throw Problem(
                .tooManyFeeds,
                "the server allows \(ChangeHub.waitersMax) open feeds, and half of them per client; close some"
            )
        }
        return claim
    }
}

/// Sends one client its changes, checkpoints and heartbeats.
private struct FeedSender {
    /// Just under the interval at which an idle feed is woken.
    private static let heartbeat = Duration.seconds(ChangeHub.beatSeconds - 1)

    var reader: ChangeReader
    let format: FeedFormat
    let writer: ResponseWriter
    var lastSent = ContinuousClock.now

    private var isHeartbeatDue: Bool { ContinuousClock.now - lastSent > Self.heartbeat }

    /// Sends all changes so far, then a checkpoint if there were any or a heartbeat is due.
    mutating func catchUp(isFirst: Bool) async throws {
        var owesCheckpoint = isFirst || isHeartbeatDue
        while true {
            switch try reader.next() {
            case .changes(let records) where !records.isEmpty:
                try await send(format.changes(records))
                owesCheckpoint = true
            case .changes where isHeartbeatDue: try await send(format.heartbeat)
            case .changes:
                // The filter excludes a long run of changes. Let other tasks use this thread.
                try Task.checkCancellation()
                await Task.yield()
            case .caughtUp(let cursor):
                if owesCheckpoint { try await send(format.checkpoint(cursor.text)) }
                return
            }
        }
    }

    private mutating func send(_ buffer: ByteBuffer) async throws {
        try await writer.write(buffer)
        lastSent = .now
    }
}

/// The encoding of the feed's events.
private struct FeedFormat: Sendable {
    let isNDJSON: Bool
    let isLegacy: Bool
    let hasValues: Bool

    var heartbeat: ByteBuffer { ByteBuffer(string: isNDJSON ? "\n" : ":\n\n") }

    func changes(_ records: [MeshRecord]) -> ByteBuffer {
        var buffer = ByteBuffer()
        for record in records {
            var view = RecordView(record, hasValue: hasValues)
            (view.id, view.merge, view.origin) = (record.eventID, record.merge, record.origin)
            view.life = record.dot.map { String($0.author.life.value) }
            view.removal = record.removal
            view.cause = record.cause.map {
                "\($0.author.node)/\($0.author.life.value)/\($0.sequence)"
            }
            var json = JSONWriter()
            view.write(to: &json)
            if isLegacy, !isNDJSON { buffer.writeString("id: \(record.cursor)\n") }
            append("change", json.bytes, to: &buffer)
        }
        return buffer
    }

    /// Only checkpoints have an event ID, so a browser that reconnects resumes from the last one.
    func checkpoint(_ cursor: String) -> ByteBuffer {
        // Old clients decode every line as a record.
        if isLegacy { return heartbeat }
        var buffer = ByteBuffer(string: isNDJSON ? "" : "id: \(cursor)\n")
        append("checkpoint", Array(#"{"checkpoint":"\#(cursor)"}"#.utf8), to: &buffer)
        return buffer
    }

    /// Clears a browser's event ID and tells it that the feed starts again.
    func gone(_ problem: Problem) throws -> ByteBuffer {
        var buffer = ByteBuffer(string: "id\n")
        append("gone", Array(try MeshJSON.encode(problem)), to: &buffer)
        return buffer
    }

    private func append(_ event: String, _ json: [UInt8], to buffer: inout ByteBuffer) {
        if !isNDJSON { buffer.writeString("event: \(event)\ndata: ") }
        buffer.writeBytes(json)
        buffer.writeString(isNDJSON ? "\n" : "\n\n")
    }
}
