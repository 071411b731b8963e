// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshQuery
internal import NIOCore
internal import NIOHTTP1

/// The API routes for queries, given as URL filters (`?price=lt.4000`) or as a JSON body.
///
/// A client that accepts server-sent events gets a live result.
struct QueryResource: Sendable {
    static let parameters = QueryParameters.queryNames
    static let listParameters = QueryParameters.listNames
    private static let memoryMax: Int = 256 << 20
    /// Enough for one simple expression, so that no client can keep ordinary queries out.
    private static let freeMemory: Int = 160 << 10
    /// For the text and expressions of all queries that wait, run or are followed in this process.
    private static let memoryQuota: Quota = Quota(total: memoryMax) {}

    let queries: QueryService
    let feedQuota: Quota
    let notices: SiteNotices

    /// Handles `GET /v1/records/NAMESPACE`: runs a query if the URL has filters or query options,
    /// and otherwise calls `list` for a plain listing in key order.
    func find(_ call: Call, orList list: @escaping @Sendable () throws -> HandlerResult) throws
        -> HandlerResult
    {
        let parameters = try call.request.parameters()
        // `site=lt.vilnius` is a filter only if `site` is an indexed field. Reading the index
        // definition blocks, so first rule out filters by their syntax alone.
        let isSurelyListing = parameters.allSatisfy {
            Self.listParameters.contains($0.name) && !QueryParameters.resemblesFilter($0)
        }
        if isSurelyListing { return try list() }
        return .blocking {
            let definition = try queries.indexes.definition(of: call.name)
            let isListing = parameters.allSatisfy {
                Self.listParameters.contains($0.name) && !QueryParameters.isFilter($0, definition)
            }
            if isListing { return try list() }
            let query = try query(parameters, in: call.name, definition: definition)
            return .later { try await run(query, call) }
        }
    }

    func post(_ call: Call) async throws -> Response {
        try await run(try queries.parse(call.request.body, in: call.name), call)
    }

    func namespaces(inBodyOf call: Call) throws -> [String] {
        try queries.parse(call.request.body, in: call.name).namespaces
    }

    private func run(_ query: Query, _ call: Call) async throws -> Response {
        let memory: QuotaClaim? = try Self.claimMemory(of: query, call)
        defer { withExtendedLifetime(memory) {} }
        let response: Response = try await queries.admit(query, of: call.access) {
            call.accepts("text/event-stream")
                ? try await follow(query, call, holding: memory)
                : try await respond(to: query, call)
        }
        guard notices.sites.isCentral else { return response }
        let selection = SiteSelection(
            namespaces: query.namespaces, sites: try sites(of: query, call))
        return try await notices.annotated(response, selection, as: call.access)
    }

    private static func claimMemory(of query: Query, _ call: Call) throws -> QuotaClaim? {
        let byteCount: Int = query.patternMemory + call.request.body.count - freeMemory
        guard byteCount > 0 else { return nil }
        let claim = QuotaClaim(on: memoryQuota, for: call.access.account)
        if claim.acquire(byteCount) { return claim }
        throw Problem(
            .busy,
            "open queries and their regular expressions may take \(memoryMax >> 20) MiB, and half of that per client; try again, or close some"
        )
    }

    private func sites(of query: Query, _ call: Call) throws -> SiteSelection.Sites {
        guard case .one(let site) = query.sites else { return .fleet }
        // A parsed query does not tell whether the request named its site.
        let named: String? =
            call.request.method == .POST && !call.request.body.isEmpty
            ? try ShardRequestRouter.site(inJSON: call.request.body) : call.site
        return named == nil ? .omitted : .among([site])
    }

    private func query(
        _ parameters: [QueryParameters.Parameter], in namespace: String,
        definition: IndexDefinition?
    ) throws -> Query {
        var query = Query(namespace, at: .one(queries.defaultSite))
        do {
            try QueryParameters.apply(parameters, to: &query, definition)
        } catch let refusal as QueryError {
            throw Problem(.badSelector, refusal.description)
        } catch QueryParameters.Failure.values(let text) {
            throw Problem(.badValues, "values must be 'true' or 'false', not '\(text)'")
        } catch QueryParameters.Failure.limit(let text) {
            throw Problem(.badLimit, "limit must be 1 to \(Query.limitMax), not '\(text)'")
        } catch QueryParameters.Failure.unknown(let name, let value) {
            let validNames = (Self.listParameters + Self.parameters).sorted().joined(
                separator: ", ")
            throw Problem(
                .unknownParameter,
                "'\(name)' is neither a filter, such as \(name)=eq.\(value), nor one of the parameters: \(validNames)"
            )
        }
        return query
    }

    private func respond(to query: Query, _ call: Call) async throws -> Response {
        let (json, tag) = try await queries.result(of: query, as: call.access)
        let headers: Fields = [.eTag: "\"\(tag)\"", .cacheControl: "no-cache"]
        if call.request.headers[.ifNoneMatch].flatMap({ TagList($0) })?.contains(tag) == true {
            return Response(status: .notModified, headers: headers)
        }
        return .json(bytes: ByteBuffer(bytes: json), headers: headers)
    }

    /// Sends the result, then its changes for as long as the client stays.
    private func follow(
        _ query: Query, _ call: Call, holding memory: QuotaClaim?
    ) async throws -> Response {
        let live = try await queries.follow(query, as: call.access)
        let slot = try feedQuota.claimFeed(for: call.access)
        let clientTag = call.request.headers[.lastEventID]
        return .feed("text/event-stream", follows: true, claim: slot, warning: nil) { writer in
            defer { memory?.release() }
            try await LiveStream(live, to: writer).run(clientTag: clientTag)
        }
    }
}

extension QueryResource {
    private static let headers: [Parameter] = [
        .header(
            "If-None-Match",
            "The entity tag of a query's result. If it is current, the response is 304.",
            schema: .anyText),
        .header(
            "Last-Event-ID", "The ID of the last result that a live query received.",
            schema: .anyText),
    ]

    static let routes: [Route] = [
        Route(
            .GET, "/v1/records/\(.namespace)",
            summary: "List records in key order, or find them with filters such as price=lt.4000.",
            permission: .authenticated, placement: .site, traits: [.takesFilters, .endsWithClient],
            parameters: [
                .site, .prefix,
                .query(
                    "after", "Start after this key.", schema: ["type": "string", "minLength": 1]),
                .limit, .values,
                .query("order", "Fields to sort by, such as `price.desc,name`.", schema: .anyText),
                .query("select", "Fields to return, comma-separated.", schema: .anyText),
                .query("text", "Words to find with full-text search.", schema: .anyText),
                .query("facets", "Fields to count distinct values of.", schema: .anyText),
                .query("total", "Whether to count all matches.", schema: .trueOrFalse),
                .query(
                    "page", "The `page` of the previous response.",
                    schema: ["type": "string", "minLength": 1]),
                .query(
                    "scan", QuerySchemas.scanSummary,
                    schema: .string(matching: "(true|false|[0-9a-f]{32})")),
            ] + headers,
            responses: [
                .status(
                    200, "One page of records, or all of them as NDJSON.",
                    content: [
                        "application/json": ["anyOf": [RecordSchemas.records, QuerySchemas.found]],
                        "application/x-ndjson": .lines(
                            of: RecordSchemas.record, "One `Record` per line."),
                    ]), .notModified,
            ],
            handler: .inline { api, call in
                try api.queries.find(call) {
                    try api.notices.annotated(api.records.list(call), to: call)
                }
            }),
        Route(
            .POST, "/v1/query/\(.namespace)",
            summary: "Find records with a selector.",
            permission: .authenticated, placement: .site, disk: .reads,
            traits: [.siteInBody, .unaudited, .endsWithClient],
            parameters: headers,
            body: .json(QuerySchemas.query),
            responses: [.json(200, "The records.", schema: QuerySchemas.found), .notModified],
            handler: .task { try await $0.queries.post($1) }),
    ]
}
