// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshHTTPServer
internal import NIOHTTP1

/// Ensures that no header with a meaning in this API is ignored silently.
///
/// A route supports the headers that it declares as parameters. A change is refused if it would
/// ignore a condition, a misspelt `Mesh-` header or the body of a `DELETE`. The rest only causes a
/// warning, because HTTP lets a server ignore it, and browsers send it routinely.
enum HeaderCheck {
    /// `Audit` and `ShardRequestRouter` honour these headers for all routes.
    private static let universal: [FieldName] = [
        FieldName("Mesh-Audit"), FieldName("Mesh-Partition"),
    ]
    /// The standard headers that change what a request does, besides those that a route declares.
    private static let standard: [String] = [
        "If-Modified-Since", "If-Unmodified-Since", "If-Range", "Range",
    ]
    /// The formats that a client selects with `Accept`.
    private static let formats: [String] = [
        "text/event-stream", "application/x-ndjson", "text/csv",
    ]
    private static let conditions: [FieldName] = [
        .ifMatch, .ifNoneMatch, .fencingToken, FieldName("If-Unmodified-Since"),
    ]
    /// Some clients send `{}` or `null` for no body.
    private static let emptyBodyBytesMax: Int = 4
    private static let warningsMax: Int = 8
    private static let nameLengthMax: Int = 64

    /// All headers with a meaning, which pages of other origins may therefore send.
    static let names: [String] = Set(
        RouteTable.all.flatMap(\.parameters).filter { $0.location == .header }.map(\.name)
            + standard + universal.map(\.text)
    ).sorted()
    private static let spellings = Fields(HTTPHeaders(names.map { ($0, $0) }))

    /// Warns of each header, or a body, that the route never supports. Throws instead if the route
    /// would change data in a way that the client cannot have meant.
    static func warnings(about request: Request, to route: Route) throws -> [String] {
        var ignored: [String] = []
        for (name, value) in request.headers.entries {
            if name == .contentLength || name == .transferEncoding {
                if route.body.content.isEmpty, name == .transferEncoding || Int(value) != 0 {
                    if route.method == .DELETE, Int(value) ?? 0 > emptyBodyBytesMax {
                        throw Problem(.badBody, "\(route.title) takes no body; remove it")
                    }
                    ignored.append("the body")
                }
                continue
            }
            guard spellings.has(name) || name.hasPrefix("mesh-"),
                !route.headerNames.contains(name), !universal.contains(name)
            else { continue }
            let spelling: String = spellings[name] ?? String(name.text.prefix(nameLengthMax))
            if route.makesChanges {
                if conditions.contains(name) { throw refusal(of: spelling, by: route) }
                guard spellings.has(name) else {
                    throw Problem(.badRequest, "the header \(spelling) is unknown; correct it")
                }
            }
            ignored.append(spelling)
        }
        return ignored.prefix(warningsMax).map(warning(ignoring:))
    }

    /// Warns of headers that the response shows to have had no effect. For example, `If-None-Match`
    /// works for a query, but not for a plain list at the same URL.
    static func warnings(about request: Request, given response: Response) -> [String] {
        guard response.status == .ok else { return [] }
        let (sent, received): (Fields, Fields) = (request.headers, response.headers)
        var ignored: [FieldName] = []
        if !received.has(.eTag) { ignored += [FieldName.ifMatch, .ifNoneMatch].filter(sent.has) }
        if sent.has(.prefer), !received.has(.preferenceApplied) { ignored.append(.prefer) }
        if case .bytes = response.body, sent.has(.lastEventID) { ignored.append(.lastEventID) }
        if let format = sent[.accept], formats.contains(format),
            received[.contentType]?.hasPrefix(format) != true
        {
            ignored.append(.accept)
        }
        return ignored.map { warning(ignoring: $0.text) }
    }

    static func warning(ignoring subject: String) -> String {
        "ignored \(subject) because it does not apply to this request"
    }

    private static func refusal(of header: String, by route: Route) -> Problem {
        let remedy: String =
            route.traits.contains(.conditionsInBody)
            ? "give a write the member 'if_match' or 'if_absent' instead" : "remove the header"
        return Problem(.badCondition, "\(route.title) does not support \(header); \(remedy)")
    }
}
