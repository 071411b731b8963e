// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshQuery
internal import NIOCore
internal import NIOHTTP1

/// Queries, as filters in the URL of a list or as JSON, and their live results.
struct QueryResource: Sendable {
    /// The parameters that turn a list into a query, besides filters on fields.
    static let parameters = ["order", "select", "text", "facets", "total", "page"]
    static let listParameters = ["site", "prefix", "after", "limit"]

    let queries: QueryService
    let feeds: Allowance

    /// Runs the query in the URL of a list; nil if the request is for a plain list.
    func find(_ call: Call) throws -> Answer? {
        let parameters = try call.request.parameters()
        if parameters.allSatisfy({ Self.listParameters.contains($0.name) }) { return nil }
        return .read { try respond(to: try query(parameters, call), call) }
    }

    func post(_ call: Call) throws -> Response {
        try respond(to: try queries.parse(call.request.body, in: call.name), call)
    }

    private func query(_ parameters: [(name: String, value: String)], _ call: Call) throws -> Query
    {
        let namespace = call.name
        let definition = try queries.indexes.definition(of: namespace)
        var (query, parts) = (Query(namespace, at: .one(queries.defaultSite)), [Condition]())
        do {
            for (name, value) in parameters {
                switch name {
                case "site": query.sites = try QueryReader.sites(value)
                case "prefix": parts.append(.field(.key, .begins(value)))
                case "after": throw QueryRefusal("a query continues with 'page', not 'after'")
                case "limit": query.limit = try call.limit() ?? query.limit
                case "order": query.orders = try FilterReader.orders(value)
                case "select": query.fields = try FilterReader.paths(value)
                case "text": query.text = value
                case "facets":
                    query.facets = try FilterReader.paths(value, atMost: Query.facetsMax)
                case "total":
                    guard let flag = Bool(value) else {
                        throw QueryRefusal("total must be true or false, not '\(value)'")
                    }
                    query.wantsTotal = flag
                case "page": query.offset = try QueryReader.offset(value)
                default:
                    guard value.contains(".") else {
                        let known = (Self.listParameters + Self.parameters).sorted()
                        throw Problem(
                            .unknownParameter,
                            "'\(name)' is neither a filter, such as \(name)=eq.\(value), nor one of the parameters: \(known.joined(separator: ", "))"
                        )
                    }
                    parts.append(
                        try FilterReader.condition(name, value) { definition?.kind(of: $0) })
                }
            }
        } catch let refusal as QueryRefusal { throw Problem(.badSelector, refusal.description) }
        query.condition = .all(parts)
        return query
    }

    private func respond(to query: Query, _ call: Call) throws -> Response {
        if call.accepts("text/event-stream") { return try follow(query, call) }
        let (json, tag) = try queries.result(of: query, as: call.access)
        let headers: Fields = [.eTag: "\"\(tag)\""]
        if call.request.headers[.ifNoneMatch].flatMap({ TagList($0) })?.contains(tag) == true {
            return Response(status: .notModified, headers: headers)
        }
        return .json(bytes: ByteBuffer(bytes: json), headers: headers)
    }

    /// Sends the result, then its changes for as long as the client stays.
    private func follow(_ query: Query, _ call: Call) throws -> Response {
        let live = try queries.follow(query, as: call.access)
        let claim = try feeds.claimFeed(for: call.access)
        let known = call.request.headers[.lastEventID]
        var response = Response(
            status: .ok, headers: [.contentType: "text/event-stream", .cacheControl: "no-store"],
            body: .stream { writer in
                defer { claim.release() }
                var sent = live.first
                if known != sent.tag { try await writer.write(Self.event(sent)) }
                for await _ in live.wakes {
                    guard try live.isAuthorized() else { return }
                    guard let next = try live.current() else { continue }
                    try await writer.write(Self.events(from: sent, to: next))
                    sent = next
                }
            })
        response.isEndless = true
        return response
    }

    private static func event(_ result: LiveResult) -> ByteBuffer {
        var buffer = ByteBuffer(string: "event: answer\nid: \(result.tag)\ndata: ")
        buffer.writeBytes(result.json)
        buffer.writeString("\n\n")
        return buffer
    }

    /// The changes between two results, or a heartbeat if there are none.
    private static func events(from old: LiveResult, to new: LiveResult) -> ByteBuffer {
        guard old.tag != new.tag else { return ByteBuffer(string: ":\n\n") }
        guard let edits = old.edits(to: new) else { return event(new) }
        var buffer = ByteBuffer()
        func append(_ name: String, _ row: LiveResult.Row, at index: Int?) {
            buffer.writeString("event: \(name)\ndata: {")
            if let index { buffer.writeString("\"place\":\(index),") }
            buffer.writeString("\"record\":")
            buffer.writeBytes(row.json)
            buffer.writeString("}\n\n")
        }
        for edit in edits {
            switch edit {
            case .leave(let row): append("leave", row, at: nil)
            case .enter(let row, let index): append("enter", row, at: index)
            case .change(let row, let index): append("change", row, at: index)
            }
        }
        buffer.writeString("event: told\nid: \(new.tag)\ndata: {}\n\n")
        return buffer
    }
}
