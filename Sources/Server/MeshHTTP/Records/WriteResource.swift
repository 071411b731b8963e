// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOCore
internal import NIOHTTP1

/// Writing records: `PUT`, `DELETE`, `PATCH`, increments and batches.
final class WriteResource: Sendable {
    let writer: RecordWriter
    let files: FileService
    let acknowledgements: AcknowledgementResource
    let sites: KnownSites

    init(
        writer: RecordWriter, files: FileService, acknowledgements: AcknowledgementResource,
        sites: KnownSites
    ) {
        (self.writer, self.files) = (writer, files)
        (self.acknowledgements, self.sites) = (acknowledgements, sites)
    }

    func put(_ call: Call) throws -> HandlerResult {
        let type = call.request.headers[.contentType] ?? "application/octet-stream"
        let put: MeshWrite.Operation = .put(call.request.body, contentType: type)
        guard type == FileHead.contentType else { return try write(put, call) }
        // The value describes a chunked file, as when a conflict is resolved, so copy its chunks.
        return .later { [self] in
            let respond = try responder(to: call)
            return respond(
                try await files.rewrite(
                    try parse(put, call), try MeshWriteOptions(call), as: call.access))
        }
    }

    /// Applies a JSON merge patch (RFC 5789 and RFC 7396).
    func patch(_ call: Call) throws -> HandlerResult {
        let (type, wanted) = (
            call.request.headers[.contentType] ?? "", "application/merge-patch+json"
        )
        guard type.prefix(while: { $0 != ";" && $0 != " " }).lowercased() == wanted else {
            throw Problem(.patchTypeRefused, "a patch must have the type \(wanted), not '\(type)'")
        }
        // The replay of a key-only request does not read the patch.
        if call.request.headers[.idempotency] != nil {
            let limit: Int = FieldSpecification.nameBytesMax
            guard let members = try? StrictJSON.members(of: call.request.body),
                members.allSatisfy({ (1...limit).contains($0.0.utf8.count) })
            else {
                throw Problem(
                    .badFields, "a patch must be a JSON object with names of 1 to \(limit) bytes")
            }
        }
        return try write(
            .patch(call.request.body), call, fencingToken: call.request.headers[.fencingToken])
    }

    func increment(_ call: Call) throws -> HandlerResult {
        var json = try StrictJSON(call.request.body)
        var members = try json.beginObject()
        var (amount, floor): (Int64?, Int64?)
        var holder: String?
        var rights: Int64?
        while let name = try json.nextMember(&members) {
            switch name {
            case "by": amount = try json.integer()
            case "floor": floor = try json.integer()
            case "holder": holder = try json.text()
            case "rights": rights = try json.integer()
            default: throw json.failure("unknown member '\(name)'")
            }
        }
        try json.end()
        guard let amount else { throw json.failure("'by' is missing") }
        guard floor ?? 0 == 0 else {
            throw Problem(.badJSON, "'floor' must be 0; to keep a reserve, use a second counter")
        }
        var write: MeshWrite = try parse(.increment(amount, hasFloor: floor != nil), call)
        write.holder = holder
        write.rights = rights
        let prepared = try writer.prepare(write, try MeshWriteOptions(call), as: call.access)
        return submit(prepared, respond: try responder(to: call))
    }

    func batch(_ call: Call) throws -> HandlerResult {
        let skipsUnchanged: Bool = call.prefers(WriteCounts.preference)
        let (prepared, isNumbered, warning) = try prepareBatch(call, skipsUnchanged: skipsUnchanged)
        // A bulk loader wants no result for each write, unless it has asked for receipt numbers.
        let isMinimal = call.prefersMinimal && !isNumbered
        let applied: [String] =
            (isMinimal ? ["return=minimal"] : []) + (skipsUnchanged ? [WriteCounts.preference] : [])
        let mayPoll: Bool = !call.access.isGuest
        return submit(prepared) { [self] result in
            var headers: Fields = [:]
            headers[.warning] = result.warning(after: warning)
            if result.isReplayed { headers[.replayed] = "true" }
            if !applied.isEmpty { headers[.preferenceApplied] = applied.joined(separator: ", ") }
            if skipsUnchanged { headers[.writeCounts] = result.counts.header }
            guard isMinimal else {
                return response(result, tags: result.versions, mayPoll: mayPoll, headers: headers)
            }
            return result.acknowledgement.isReached
                ? Response(status: .noContent, headers: headers)
                : response(result, tags: [], mayPoll: mayPoll, headers: headers)
        }
    }

    func dryRun(_ call: Call) throws -> HandlerResult {
        let (prepared, _, warning) = try prepareBatch(call, skipsUnchanged: false)
        return .later { [writer] in
            try await writer.dryRun(prepared)
            var headers: Fields = [:]
            headers[.warning] = warning
            return Response(status: .noContent, headers: headers)
        }
    }

    private func prepareBatch(_ call: Call, skipsUnchanged: Bool) throws -> (
        write: PreparedWrite, isNumbered: Bool, warning: String?
    ) {
        let batch = try BatchReader.read(call.request.body)
        var options = try MeshWriteOptions(call)
        if let site = batch.site, let other = options.site, site != other {
            throw Problem(
                .badSite, "the batch names the site '\(site)', but its URL '\(other)'; remove one")
        }
        options.site = batch.site ?? options.site
        options.skipsUnchanged = skipsUnchanged
        options.fencingToken = call.request.headers[.fencingToken]
        let prepared = try writer.prepare(
            batch: batch.writes, content: call.request.body, options, as: call.access)
        let warning: String? = try self.warning(about: options.site, in: prepared.namespaces, call)
        return (prepared, batch.writes.contains { $0.series != nil }, warning)
    }

    private func write(_ operation: MeshWrite.Operation, _ call: Call, fencingToken: String? = nil)
        throws -> HandlerResult
    {
        let write: MeshWrite = try parse(operation, call)
        var options = try MeshWriteOptions(call)
        options.fencingToken = fencingToken
        let prepared = try writer.prepare(write, options, as: call.access)
        return submit(prepared, respond: try responder(to: call))
    }

    func parse(_ operation: MeshWrite.Operation, _ call: Call) throws -> MeshWrite {
        var write = MeshWrite(operation, key: try call.key().utf8, in: call.name)
        write.series = call.request.parameter("series")
        write.conditions = try Self.conditions(of: call.request)
        write.ttl = try call.request.parameter("ttl").map { try TimeToLive.parse($0) }
        return write
    }

    func responder(to call: Call) throws -> @Sendable (MeshWriteResult) -> Response {
        let isPut = call.request.method == .PUT
        let warning = try self.warning(about: call.site, in: CollectionOfOne(call.name), call)
        let mayPoll: Bool = !call.access.isGuest
        return { [self] result in
            let tags = result.versions
            guard let tag = tags.first else { return Response(status: .noContent) }
            var headers: Fields = [.eTag: "\"\(tag)\""]
            if let text = result.warning(after: warning) { headers[.warning] = text }
            if result.isReplayed { headers[.replayed] = "true" }
            return response(
                result, tags: tags, status: isPut && result.isNewKey ? .created : .ok,
                mayPoll: mayPoll, headers: headers)
        }
    }

    /// Describes a probable mistake in how a write is addressed, or refuses a certain one.
    private func warning(
        about site: String?, in namespaces: some Collection<String>, _ call: Call
    ) throws -> String? {
        if site == nil { try sites.checkWriteWithoutSite(to: namespaces, by: call.access) }
        if let warning = try sites.warning(about: site, in: namespaces) {
            // Each site name that a guest invented would add a scope to the centre for good.
            if site != nil, call.access.isGuest { throw Problem(.badSite, warning) }
            return warning
        }
        if let site, let warning = try sites.warning(aboutClosed: site) { return warning }
        guard let site, !sites.isOwn(site), let ack = call.request.parameter("ack"),
            case .site = AckLevel(name: ack)
        else { return nil }
        return
            "ack=\(ack) counts the servers of this site, not those of '\(site)'; use ack=delivered to wait for that site"
    }

    /// Hands a write to the store's writer with a callback, which avoids the cost of a task.
    private func submit(
        _ write: PreparedWrite, respond: @escaping @Sendable (MeshWriteResult) -> Response
    ) -> HandlerResult {
        .callback { [self] reply in
            writer.submit(write) { result in
                reply {
                    let written: MeshWriteResult = try result.get()
                    var response: Response = respond(written)
                    response.wasAskedToWait = written.acknowledgement.required != .local
                    return response
                }
            }
        }
    }

    /// Parses `If-Match` and `If-None-Match` (RFC 9110, §13.1).
    private static func conditions(of request: Request) throws -> [MeshWrite.Condition] {
        var conditions: [MeshWrite.Condition] = []
        if let field = request.headers[.ifMatch] {
            guard let list = TagList(field) else { throw Problem.badIfMatch }
            conditions.append(MeshWrite.Condition(ifMatch: list))
        }
        if let field = request.headers[.ifNoneMatch] {
            switch TagList(field) {
            case .any: conditions.append(.absent)
            case .tags(let tags): conditions.append(.differs(tags.map { String($0.text) }))
            case nil: throw Problem.badIfNoneMatch
            }
        }
        return conditions
    }

    /// - Parameter status: used if the acknowledgement level was reached.
    private func response(
        _ result: MeshWriteResult, tags: [String], status: HTTPResponseStatus = .ok,
        mayPoll: Bool, headers: consuming Fields
    ) -> Response {
        let (ack, values) = (acknowledgements.view(result.acknowledgement), result.counterValues)
        let url: String? = mayPoll ? acknowledgements.url(of: result.acknowledgement) : nil
        if let url { headers[.location] = url }
        var json = JSONWriter()
        var view = WriteView(
            etags: tags, sequences: result.sequences,
            values: values.contains { $0 != nil } ? values : nil, ack: ack.ack,
            reached: ack.reached,
            durableOn: ack.durableOn, ask: url)
        view.warning = headers[.warning]
        let numbers: [ReceiptNumber?] = result.numbers
        if numbers.contains(where: { $0 != nil }) { view.numbers = numbers }
        view.write(to: &json)
        json.endLine()
        headers.add(.contentType, "application/json")
        return Response(
            status: ack.reached ? status : .accepted, headers: headers,
            body: .bytes(ByteBuffer(bytes: json.bytes)))
    }
}

extension MeshWriteResult {
    fileprivate func warning(after earlier: String?) -> String? {
        guard lacksWriters else { return earlier }
        let text: String =
            "the records were stored without a writer, because the request is near the size limit; send less at once"
        return earlier.map { "\($0); \(text)" } ?? text
    }
}

extension FieldName {
    static let idempotency: FieldName = FieldName("Mesh-Idempotency")
    static let replayed: FieldName = FieldName("Mesh-Replayed")
}

extension MeshWrite.Condition {
    init(ifMatch list: TagList) {
        switch list {
        case .any: self = .exists
        // A weak tag matches nothing here (RFC 9110, §13.1.1), and neither does an empty list.
        case .tags(let tags): self = .matches(tags.filter { !$0.isWeak }.map { String($0.text) })
        }
    }
}

extension WriteResource {
    static let routes: [Route] = [
        Route(
            .PUT, "/v1/records/\(.namespace)/\(rest: .key)",
            summary:
                "Write the value of a key, with any media type. It is durable on this server when the response arrives.",
            permission: .authenticated, placement: .site,
            parameters: keyParameters + [idempotencyKey, origin, series, .ttl],
            body: RequestBody(content: valueTypes, limit: .record),
            responses: [
                written(200, "An existing value was replaced."),
                written(201, "The key was created."), pending,
            ],
            handler: .inline { try $0.writes.put($1) }),
        Route(
            .DELETE, "/v1/records/\(.namespace)/\(rest: .key)",
            summary: "Delete a key.",
            permission: .authenticated, placement: .site,
            parameters: keyParameters + [idempotencyKey, origin],
            responses: [written(200, "The key has no value now."), pending],
            handler: .inline { try $0.writes.write(.delete, $1) }),
        Route(
            .PATCH, "/v1/records/\(.namespace)/\(rest: .key)",
            summary:
                "Update some fields of an object in a `fields` namespace. An expired object needs a `ttl` or a condition.",
            permission: .authenticated, placement: .site,
            parameters: keyParameters + [idempotencyKey, origin, fencingToken, .ttl],
            body: RequestBody(
                content: ["application/merge-patch+json": RecordSchemas.fields], limit: .record),
            responses: [written(200, "The patch was applied."), pending],
            handler: .inline { try $0.writes.patch($1) }),
        Route(
            .POST, "/v1/records/\(.namespace)/\(rest: .key)/increment",
            summary: "Add to a counter in a `counter` namespace.",
            permission: .authenticated, placement: .site,
            parameters: keyParameters + [idempotencyKey.required],
            body: .json(RecordSchemas.increment),
            responses: [
                written(
                    200,
                    "The increment was applied. `values` has the counter's value on this server."),
                pending,
            ],
            handler: .inline { try $0.writes.increment($1) }),
        Route(
            .POST, "/v1/batch",
            summary: "Apply several writes of one site atomically, in one or more namespaces.",
            permission: .authenticated, placement: .site, traits: [.siteInBody, .conditionsInBody],
            parameters: [
                .site, .ack, .wait, idempotencyKey, idempotency, retry, origin, fencingToken,
                .header(
                    "Prefer",
                    """
                    With `return=minimal`, the response has no per-write results. With \
                    `skip-unchanged`, the server may skip a put whose register has that value \
                    already, and the response has a header such as \
                    `Mesh-Writes: new=1, changed=2, unchanged=3`. Separate the two with a comma.
                    """,
                    schema: .anyText),
            ],
            body: .json(RecordSchemas.batch, limit: .batch),
            responses: [
                written(200, "All writes are durable on this server.")
                    .with(headers: [WriteCounts.headerName: "The counts for `skip-unchanged`."]),
                .status(204, "The same, for `Prefer: return=minimal`.").with(headers: replayHeader),
                pending,
            ],
            handler: .inline { try $0.writes.batch($1) }),
        Route(
            .POST, "/v1/batch/dry-run",
            summary: "Check a batch without writing it. It fails as the batch would now.",
            permission: .authenticated, placement: .site,
            traits: [.siteInBody, .conditionsInBody, .unaudited],
            parameters: [.site, .ack, .wait, idempotencyKey, idempotency, origin, fencingToken],
            body: .json(RecordSchemas.batch, limit: .batch),
            responses: [.status(204, "The batch would be accepted.")],
            handler: .inline { try $0.writes.dryRun($1) }),
    ]

    private static let keyParameters: [Parameter] = [
        .site, .ack, .wait, retry, idempotency,
        .header(
            "If-Match",
            "Write only if the key's current entity tag is one of these. `*` matches any value.",
            schema: .string(matching: Syntax.entityTags)),
        .header(
            "If-None-Match",
            "`*`: write only if the key has no value. Entity tags: write only if none of them is current.",
            schema: .string(matching: Syntax.entityTags)),
    ]
    private static let idempotencyKey: Parameter = .header(
        "Idempotency-Key",
        "A unique ID for the request. A retry with the same ID is applied only once.",
        schema: ["type": "string", "minLength": 1, "maxLength": 128])
    private static let idempotency: Parameter = .header(
        "Mesh-Idempotency",
        "`key`: the `Idempotency-Key` alone identifies the request, so another body is a replay.",
        schema: .string(matching: "key"))
    private static let replayHeader: [String: String] = [
        "Mesh-Replayed": "`true` if an earlier attempt of the request was applied."
    ]
    private static let origin: Parameter = .header(
        "Mesh-Origin", "Marks the write in the change feed.", schema: .string(matching: Syntax.name)
    )
    private static let fencingToken: Parameter = .header(
        "Mesh-Fencing-Token",
        "`NAMESPACE/KEY=NUMBER`: refuse the write if that record holds a higher number.",
        schema: .string(matching: "\(Syntax.namespace)(/\(Syntax.name)){1,4}=[0-9]{1,19}"))
    private static let retry: Parameter = .header(
        "Mesh-Retry",
        "`true` if an earlier attempt got no definite response. A refusal then rules out that attempt too. It needs an `Idempotency-Key`.",
        schema: .string(matching: "(true|false)"))
    private static let series: Parameter = .query(
        "series",
        "Give the log entry the next receipt number of this series. It needs an `Idempotency-Key`.",
        schema: .string(matching: Syntax.name))

    /// Any media type is accepted. Generated clients can handle these.
    private static let valueTypes: [String: Schema] = [
        "application/json": RecordSchemas.value,
        "text/plain": .anyText, "application/octet-stream": .bytes,
    ]

    private static let pending: ResponseDescription = written(
        202, "The write took effect, but the acknowledgement level was not reached in time.")

    private static func written(_ status: Int, _ description: String) -> ResponseDescription {
        ResponseDescription.json(status, description, schema: RecordSchemas.written)
            .with(headers: replayHeader)
    }
}
