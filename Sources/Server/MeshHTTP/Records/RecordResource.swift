// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// Reading records: `GET /v1/records/…` and `/v1/conflicts`.
struct RecordResource: Sendable {
    private static let defaultLimit = 100
    private static let streamedPageSize = 500

    let records: RecordService
    let changes: ChangeService

    func get(_ call: Call) throws -> HandlerResult {
        let key = try call.key()
        let found = try records.reader.versions(
            of: key, in: call.name, site: call.site, as: call.access,
            watches: call.request.isReplayable)
        let shown = call.request.parameter("siblings") ?? "shown"
        guard shown == "shown" || shown == "all" else {
            throw Problem(.badSiblings, "siblings must be 'shown' or 'all', not '\(shown)'")
        }
        let after = call.request.parameter("after")
        guard after == nil || shown == "all" else {
            throw Problem(.badAfter, "'after' continues a list of versions; add siblings=all")
        }
        if shown == "all", found.records.contains(where: { !$0.isDeleted }) {
            let page = try found.page(after: after)
            let view = RecordsView(records: page.records.map { RecordView($0) }, next: page.next)
            return .now(.json { view.write(to: &$0) })
        }
        if let value = found.value {
            var response: Response = try respond(with: value, to: call.request)
            response.isCurrent = found.isCurrent
            return .now(response)
        }
        var response = Response(error: Problem.notFound("\(found.scope) has no '\(key)'"))
        if let tag = found.tag {
            // The key is deleted, but a concurrent value may live beside the tombstone.
            response.headers[.eTag] = "\"\(tag)\""
            response.headers[.siblings] = "\(found.records.count - 1)"
        }
        return .now(response)
    }

    private func respond(with record: MeshRecord, to request: Request) throws -> Response {
        var headers: Fields = try RecordHeaders.fields(of: record, tag: record.version)
        if try request.isNotModified(record.version) {
            return Response(status: .notModified, headers: headers)
        }
        headers[.contentType] =
            record.contentType.isEmpty ? "application/octet-stream" : record.contentType
        // A stored value must never open as a page of this server.
        headers[.contentDisposition] = "attachment"
        return Response(status: .ok, headers: headers, body: .bytes(ByteBuffer(bytes: record.body)))
    }

    func list(_ call: Call) throws -> HandlerResult {
        let (reader, after) = (records.reader, call.request.parameter("after"))
        let listing = try reader.listing(
            of: call.name, prefix: call.request.parameter("prefix") ?? "", site: call.site,
            as: call.access)
        let limit = try call.limit()
        let hasValues: Bool = try call.flag("values", code: .badValues)
        if call.accepts("application/x-ndjson") {
            return .read {
                try stream(listing, after: after, limit: limit ?? .max, hasValues: hasValues)
            }
        }
        let bytes = try reader.cachedPage(of: listing, named: String(call.request.query)) {
            let page = try reader.page(of: listing, after: after, limit: limit ?? Self.defaultLimit)
            var writer = JSONWriter()
            RecordsView(
                records: page.records.map { RecordView($0, hasValue: hasValues) }, next: page.next,
                cursor: page.cursor
            ).write(to: &writer)
            return writer.bytes
        }
        return .now(.json(bytes: ByteBuffer(bytes: bytes)))
    }

    /// Reads the first page before the head is sent, so that a failure has its proper status.
    private func stream(
        _ listing: RecordReader.Listing, after: String?, limit: Int, hasValues: Bool
    ) throws
        -> Response
    {
        let (reader, size, cursor) = (records.reader, Self.streamedPageSize, changes.currentCursor)
        let first = try reader.page(of: listing, after: after, limit: min(size, limit))
        return Response(
            status: .ok, headers: [.contentType: "application/x-ndjson", .cursor: cursor],
            body: .stream { writer in
                var (page, left) = (first, limit - first.keyCount)
                while true {
                    var lines = JSONWriter()
                    for record in page.records {
                        RecordView(record, hasValue: hasValues).write(to: &lines)
                        lines.endLine()
                    }
                    if !lines.bytes.isEmpty {
                        try await writer.write(ByteBuffer(bytes: lines.bytes))
                    }
                    guard left > 0, let next = page.next else { return }
                    page = try reader.page(of: listing, after: next, limit: min(size, left))
                    left -= page.keyCount
                }
            })
    }

    func conflicts(_ call: Call) throws -> Response {
        let page = try records.conflicts.page(
            of: call.namespaces, site: call.site, after: call.request.parameter("after"),
            limit: try call.limit() ?? Self.defaultLimit, as: call.access)
        var view = ConflictsView(
            conflicts: page.conflicts.compactMap { versions in
                versions.first.map {
                    ConflictView(
                        scope: $0.scope.description, key: $0.key, etag: $0.version,
                        versions: versions.map { RecordView($0) })
                }
            })
        view.next = page.next
        return try .json(view)
    }
}

extension RecordResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/records/\(.namespace)/\(rest: .key)",
            summary: "Get the value of a key.",
            permission: .authenticated, placement: .site,
            parameters: [
                .site,
                .query(
                    "siblings", "Whether to include all concurrent versions.",
                    schema: ["type": "string", "enum": ["shown", "all"]]),
                .query(
                    "after", "With `siblings=all`, the `next` of the previous response.",
                    schema: .string(matching: "[0-9a-f]{1,64}\\.[0-9]{1,5}")),
            ] + Parameter.readConditions,
            responses: [
                .status(
                    200, "The value, with the media type that it was written with.",
                    content: ["application/octet-stream": .bytes, "*/*": .anything]
                ).with(headers: RecordHeaders.descriptions),
                .notModified,
            ],
            handler: .inline { try $0.notices.annotated($0.records.get($1), to: $1) }),
        Route(
            .GET, "/v1/conflicts",
            summary: "List keys with conflicting concurrent writes.",
            permission: .authenticated,
            parameters: [
                .namespaces, .site,
                .query(
                    "after", "The `next` of the previous response.",
                    schema: .string(matching: "\(Syntax.scope):([a-z0-9]{1,64})?")),
                .limit,
            ],
            responses: [.ok(RecordSchemas.conflicts)],
            handler: .task {
                try await $0.notices.annotated(
                    $0.records.conflicts($1), $1.filteredSites, as: $1.access)
            }),
    ]
}

extension RecordView {
    init(_ record: MeshRecord, hasValue: Bool) {
        self.init(record)
        if !hasValue { (text, base64) = (nil, nil) }
    }
}
