// SPDX-License-Identifier: Apache-2.0

/// A query parameter or a request header of a route, with its OpenAPI description.
///
/// The schema only describes the value; the handler validates it. The parameters here are shared,
/// and the others are declared beside their routes.
struct Parameter: Sendable {
    enum Location: String {
        case query, header
    }

    let location: Location
    let name: String
    let description: String
    let schema: Schema
    private(set) var isRequired: Bool = false

    static func query(_ name: String, _ description: String, schema: Schema) -> Parameter {
        Parameter(location: .query, name: name, description: description, schema: schema)
    }

    static func header(_ name: String, _ description: String, schema: Schema) -> Parameter {
        Parameter(location: .header, name: name, description: description, schema: schema)
    }

    var required: Parameter {
        var parameter: Parameter = self
        parameter.isRequired = true
        return parameter
    }

    static let site: Parameter = .query(
        "site", "The site. Default: the server's own site.", schema: .string(matching: Syntax.name))
    static let namespaces: Parameter = .query(
        "namespace", "Only these namespaces, comma-separated (at most 64).",
        schema: .string(matching: "\(Syntax.namespace)(,\(Syntax.namespace)){0,63}"))
    static let prefix: Parameter = .query("prefix", "Only keys with this prefix.", schema: .anyText)
    static let ttl: Parameter = .query(
        "ttl", "Delete the key after this time, such as `90s`: from 1s to 3650d.",
        schema: .string(matching: Syntax.ttl))
    static let limit: Parameter = .query(
        "limit", "The maximum number of records.", schema: .integer(in: 1...1000))
    static let values: Parameter = .query(
        "values", "Whether to include values.", schema: .trueOrFalse)
    /// The headers that `Request.isNotModified` evaluates.
    static let readConditions: [Parameter] = [
        .header(
            "If-None-Match", "Entity tags. If one matches, the response is 304.",
            schema: .string(matching: Syntax.entityTags)),
        .header(
            "If-Match", "Entity tags. If none matches, the response is 412.",
            schema: .string(matching: Syntax.entityTags)),
    ]
}

/// Regular expressions for the values of parameters, without anchors.
enum Syntax {
    static let name: String = "[A-Za-z0-9][A-Za-z0-9_.-]{0,62}"
    static let namespace: String = "[a-z0-9_][a-z0-9_-]{0,62}"
    static let scope: String = "\(namespace)@(all|(site|group)/\(name))"
    /// Larger numbers are accepted too, up to 3650 days.
    static let ttl: String = "([1-9][0-9]{0,5}[sm]|[1-9][0-9]{0,3}h|[1-9][0-9]{0,2}d)"
    static let logPosition: String = "(0-0|([0-9a-f]{64}-)?[0-9a-f]{1,16}-[1-9][0-9]{0,17})"
    static let cursor: String = "([0-9a-f]{2})+-[0-9]{1,18}(-[A-Za-z0-9_-]{1,5500})?"
    static let entityTags: String = "(|\\*|\(entityTag)(, ?\(entityTag))*)"
    /// A tag without its quotes is accepted too, because a shell easily removes them.
    private static let entityTag: String =
        "((W/)?\"[!#-~]{1,64}\"|[!#-)+\\--~][!#-+\\--~]{0,63})"
}
