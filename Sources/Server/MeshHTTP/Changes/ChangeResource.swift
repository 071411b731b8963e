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
    let service: ChangeService
    let feeds: Quota
    let polls: Quota

    func get(_ call: Call) throws -> Response {
        let request = call.request
        let follows = try call.flag("follow", code: .badFollow)
        let format = FeedFormat(
            isNDJSON: call.accepts("application/x-ndjson"),
            hasValues: try call.flag("values", code: .badValues))
        let filter = try ChangeFilter(
            namespaces: call.namespaces, site: call.site, prefix: request.parameter("prefix") ?? "",
            access: call.access)
        let warning: String? = try service.checkSelection(filter, awaitsNamespaces: follows)
        let lastID: String? = request.headers[.lastEventID].flatMap { $0.isEmpty ? nil : $0 }
        var reader: ChangeReader
        var notice: ByteBuffer?
        do {
            let cursor: String? = lastID ?? request.parameter("since")
            reader = try service.reader(filter, since: cursor, follows: follows)
        } catch let error as MeshError where error.code == .cursorGone {
            // A browser cannot read why it was refused, so it gets a notice and the whole feed.
            guard lastID != nil, !format.isNDJSON else { throw error }
            reader = try service.reader(filter, since: nil, follows: follows)
            notice = try format.gone(Problem(reporting: error))
        }
        return .feed(
            format.isNDJSON ? "application/x-ndjson" : "text/event-stream", follows: follows,
            claim: try (follows ? feeds : polls).claimFeed(for: call.access), warning: warning
        ) { [reader, notice] writer in
            if let notice { try await writer.write(notice) }
            var sender = FeedSender(reader: reader, format: format, writer: writer)
            repeat { try await sender.catchUp() } while await sender.reader.connection.wait()
        }
    }
}

extension Response {
    /// Streams a change feed, which counts against the client's quota until `send` ends. A client
    /// that has disconnected is detected by the next write, which may be a heartbeat.
    static func feed(
        _ type: String, follows: Bool, claim: QuotaClaim, warning: String?,
        send: @escaping @Sendable (ResponseWriter) async throws -> Void
    ) -> Response {
        var response = Response.stream(type: type) { writer in
            defer { claim.release() }
            try await send(writer)
        }
        response.isEndless = follows
        if let warning { response.addWarning(warning) }
        return response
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
            handler: .task {
                try await $0.notices.annotated($0.changes.get($1), $1.filteredSites, as: $1.access)
            })
    ]
}

extension Quota {
    /// Counts one open feed or live query against a client's share.
    func claimFeed(for access: Access) throws -> QuotaClaim {
        let claim = QuotaClaim(on: self, for: access.account)
        guard claim.acquire(1) else {
            throw Problem(
                .tooManyFeeds,
                "the server allows \(APILimits.feedsMax) open feeds, and half of them per client; close some"
            )
        }
        return claim
    }
}

/// Sends one client its changes, checkpoints and heartbeats.
private struct FeedSender {
    /// The longest silence while changes are skipped. Only a write shows that a client has gone.
    private static let busyHeartbeat: Duration = .seconds(1)

    var reader: ChangeReader
    let format: FeedFormat
    let writer: ResponseWriter
    var lastSent = ContinuousClock.now

    private var isHeartbeatDue: Bool { ContinuousClock.now - lastSent > ChangeHub.heartbeat }

    /// Sends all changes so far, then a checkpoint if there were any or a heartbeat is due.
    mutating func catchUp() async throws {
        if isHeartbeatDue { reader.owesCheckpoint = true }
        while true {
            let (changes, isCaughtUp) = try reader.next()
            let isSilent: Bool = ContinuousClock.now - lastSent > Self.busyHeartbeat
            if !changes.isEmpty || (!isCaughtUp && isSilent) {
                try await writer.write(format.encode(changes))
                lastSent = .now
            }
            if isCaughtUp { return }
            try await reader.connection.pause()
        }
    }
}

extension RecordView {
    /// A line of the feed.
    init(change record: MeshRecord, hasValue: Bool) {
        self.init(record, hasValue: hasValue)
        id = record.eventID
        merge = record.merge
        origin = record.origin
        // `life` is the API's name for the writer generation.
        life = record.dot.map { String($0.author.generation.value) }
        removal = record.removal
        cause = record.cause.map {
            "\($0.author.node)/\($0.author.generation.value)/\($0.sequence)"
        }
    }
}

private struct FeedFormat: Sendable {
    let isNDJSON: Bool
    let hasValues: Bool

    private var heartbeat: String { isNDJSON ? "\n" : ":\n\n" }

    func encode(_ changes: [MeshChange]) -> ByteBuffer {
        var buffer = changes.isEmpty ? ByteBuffer(string: heartbeat) : ByteBuffer()
        for change in changes {
            switch change {
            case .record(let record): append(record, to: &buffer)
            case .checkpoint(let cursor):
                // Only checkpoints have an event ID, so a browser resumes from the last one.
                if !isNDJSON { buffer.writeString("id: \(cursor)\n") }
                append("checkpoint", Array(#"{"checkpoint":"\#(cursor)"}"#.utf8), to: &buffer)
            }
        }
        return buffer
    }

    private func append(_ record: MeshRecord, to buffer: inout ByteBuffer) {
        let view = RecordView(change: record, hasValue: hasValues)
        var json = JSONWriter()
        view.write(to: &json)
        append("change", json.bytes, to: &buffer)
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
