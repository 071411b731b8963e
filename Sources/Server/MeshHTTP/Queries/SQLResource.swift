// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import MeshQuery
internal import NIOCore
internal import NIOHTTP1

/// Read-only SQL over indexed fields, ad hoc (`/v1/sql`) or saved (`/v1/statements`).
struct SQLResource: Sendable {
    let statements: SQLStatements
    let directory: ShardDirectory
    let notices: SiteNotices

    func post(_ call: Call) async throws -> Response {
        try SQLStatements.requireAdHoc(call.access)
        let request: SQLRequest
        do { request = try SQLRequest(reading: call.request.body) } catch let refusal
            as QueryError
        {
            throw Problem(.badSelector, refusal.description)
        }
        // A CSV export may take long, so it gets the longest timeout by default.
        let seconds =
            request.seconds ?? (call.accepts("text/csv") ? Int(SQLRequest.secondsMax) : nil)
        let job = try statements.job(
            request.sql, arguments: request.parameters, timeout: seconds.map { .seconds($0) },
            as: call.access)
        return try await respond(to: call, with: job)
    }

    func list(_ call: Call) throws -> Response {
        try .json(StatementsView(statements: try statements.all(as: call.access)))
    }

    func run(_ call: Call) async throws -> Response {
        let job = try statements.job(
            named: call.name, values: try call.request.parameters(), as: call.access)
        return try await respond(to: call, with: job)
    }

    private func respond(to call: Call, with job: SQLStatements.Job) async throws -> Response {
        var job: SQLStatements.Job = job
        if let omittedSites = call.omittedSites {
            job.admit = { try refusePerSite($0, because: omittedSites) }
        }
        var (response, namespaces) = try await result(of: job, for: call)
        // One URL gives each caller a result of its own.
        response.headers[.cacheControl] = "no-store"
        return try await notices.annotated(
            response, SiteSelection(namespaces: namespaces, sites: .fleet), as: call.access)
    }

    /// Refuses SQL over per-site namespaces on one shard. A sum over some sites would look like the
    /// total, and CSV cannot carry a warning.
    private func refusePerSite(_ namespaces: Set<String>, because omittedSites: OmittedSites) throws
    {
        guard let name = try namespaces.sorted().first(where: directory.isPerSite) else { return }
        throw Problem(
            .partitionRequired,
            """
            SQL cannot read all of '\(name)' here: \(omittedSites.reason). Select one shard with \
            --partition NAME or the header Mesh-Partition, or query the tables of a PostgreSQL \
            sink of meshbridge, which hold all sites
            """)
    }

    private func result(
        of job: SQLStatements.Job, for call: Call
    ) async throws -> (response: Response, namespaces: [String]) {
        guard call.accepts("text/csv") else {
            let table = try await statements.table(of: job)
            let bytes = ByteBuffer(bytes: Self.json(table.rows, table.warnings))
            return (.json(bytes: bytes), table.namespaces)
        }
        let options = call.request.headers[.accept]?.lowercased().split { ",; ".contains($0) }
        let writer = CSVWriter(escapesFormulas: options?.contains("escape=none") != true)
        let csv: SQLStatements.Outcome<CSVSpool> = try await statements.csv(of: job, writer)
        let (spool, warnings) = (csv.rows, csv.warnings)
        var headers: Fields = [.contentType: "text/csv; charset=utf-8"]
        if !warnings.isEmpty { headers[FieldName("Mesh-Warnings")] = Self.header(of: warnings) }
        let body: Response.Body =
            spool.bytes.map { .bytes(ByteBuffer(bytes: $0)) }
            ?? .stream { writer in
                try await spool.forEachChunk { try await writer.write(ByteBuffer(bytes: $0)) }
            }
        return (Response(status: .ok, headers: headers, body: body), csv.namespaces)
    }

    private static func json(_ table: SQLStatements.Table, _ warnings: [FieldWarning]) -> [UInt8] {
        func list(_ values: [Scalar]) -> String { "[\(values.map(\.json).joined(separator: ","))]" }
        var bytes = Array("{\"columns\":\(list(table.columns.map { .text($0) })),\"rows\":[".utf8)
        for (index, row) in table.rows.enumerated() {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            bytes += list(row).utf8
        }
        bytes += "],\"cut\":\(table.isTruncated)".utf8
        QueryWriter.end(&bytes, warnings: warnings)
        return bytes
    }

    /// Encodes warnings as a JSON array in ASCII. It stops at about 3 KiB, because proxies limit
    /// the size of a header.
    private static func header(of warnings: [FieldWarning]) -> String {
        var (items, size) = ([String](), 0)
        for warning in warnings {
            let item = warning.json.utf16.map { unit in
                unit < 0x7f
                    ? String(Unicode.Scalar(UInt8(unit)))
                    : "\\u" + String(0x10000 + Int(unit), radix: 16).dropFirst()
            }.joined()
            size += item.utf8.count
            guard items.isEmpty || size <= 3 << 10 else { break }
            items.append(item)
        }
        return "[\(items.joined(separator: ","))]"
    }
}

extension SQLResource {
    static let routes: [Route] = [
        Route(
            .POST, "/v1/sql",
            summary: "The rows that a SELECT gives over the fields of all indexes.",
            permission: .authenticated, placement: .checkedByHandler, disk: .reads,
            traits: [.unaudited, .endsWithClient],
            body: .json(QuerySchemas.statement),
            responses: [rows],
            handler: .task { try await $0.sql.post($1) }),
        Route(
            .GET, "/v1/statements",
            summary: "List the saved statements that the caller may run.",
            permission: .authenticated, placement: .replicated,
            responses: [.ok()],
            handler: .task { try $0.sql.list($1) }),
        Route(
            .GET, "/v1/statements/\(.name)",
            summary: "Run a saved statement with parameters from the query string.",
            permission: .authenticated, placement: .checkedByHandler,
            traits: [.takesFilters, .endsWithClient],
            responses: [rows],
            handler: .task { try await $0.sql.run($1) }),
        Route(
            .PUT, "/v1/statements/\(.name)",
            summary: "Create or replace a saved statement.",
            permission: .adminSocket, placement: .replicated,
            body: .json(QuerySchemas.namedStatement),
            responses: [.done],
            handler: .action {
                try await $0.sql.statements.define($1.request.body, named: $1.name)
            }),
        Route(
            .DELETE, "/v1/statements/\(.name)",
            summary: "Remove a saved statement.",
            permission: .adminSocket, placement: .replicated,
            responses: [.done],
            handler: .action { try await $0.sql.statements.remove(named: $1.name) }),
    ]

    private static let rows: ResponseDescription = .status(
        200, "The rows.", content: ["application/json": QuerySchemas.rows, "text/csv": .anyText])
}

/// The body of `POST /v1/sql`.
struct SQLRequest {
    static let secondsMax: Int64 = 30

    var sql = ""
    var parameters: [Scalar] = []
    /// The timeout; nil for the default.
    var seconds: Int?

    init(reading bytes: [UInt8]) throws {
        try StrictJSON.check(bytes)
        var json = try StrictJSON(bytes)
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            switch name {
            case "sql": sql = try json.text()
            case "params": parameters = try QueryReader.scalars(&json)
            case "seconds":
                let number = try json.integer()
                guard (1...Self.secondsMax).contains(number) else {
                    throw QueryError("'seconds' must be 1 to \(Self.secondsMax)")
                }
                seconds = Int(number)
            default: throw QueryError("unknown member '\(name)'")
            }
        }
    }
}
