// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import NIOCore
internal import NIOHTTP1

/// The description of the API that programs read (OpenAPI 3.1), made from the table of routes.
///
/// Records, queries and health are described member by member. Trust and content responses are
/// described only as objects.
enum OpenAPI {
    typealias Object = [String: Any]

    /// As it is sent.
    static let document: ByteBuffer = {
        do { return ByteBuffer(bytes: try made()) } catch {
            preconditionFailure("the description of the API cannot be written: \(error)")
        }
    }()

    private static func made() throws -> Data {
        var paths: [String: Object] = [:]
        for route in RouteTable.all {
            let path = route.template.replacing("*}", with: "}")
            paths[path, default: [:]][route.method.rawValue.lowercased()] = operation(route)
        }
        let info: Object = [
            "title": "Holdfast", "version": meshVersion,
            "description": "The HTTP API of a Holdfast server.",
            "license": ["name": "Apache-2.0", "identifier": "Apache-2.0"],
        ]
        let components: Object = [
            "schemas": schemas,
            "securitySchemes": ["token": ["type": "http", "scheme": "bearer"]],
        ]
        // A program on the same host needs no token.
        let security: [Object] = [["token": [String]()], [:]]
        let document: Object = [
            "openapi": "3.1.0", "info": info, "paths": paths, "components": components,
            "security": security,
        ]
        return try JSONSerialization.data(
            withJSONObject: document, options: [.sortedKeys, .withoutEscapingSlashes])
    }

    private static func operation(_ route: Route) -> Object {
        let description = descriptions["\(route.method.rawValue) \(route.template)"]
        var answers: Object = [:]
        for answer in description?.answers ?? [] {
            answers["\(answer.status)"] = answer.object
        }
        answers["default"] = [
            "description": "An error. See `code` and `detail`.",
            "content": ["application/problem+json": ["schema": reference("Problem")]],
        ]
        var operation: Object = [
            "summary": description?.summary ?? "", "responses": answers,
            "operationId": name(of: route),
            "parameters": pathParameters(route) + queryParameters(route)
                + headers(route),
        ]
        if let body = description?.body { operation["requestBody"] = body }
        return operation
    }

    /// A name for functions of a client: `getRecordsNamespaceKey`.
    private static func name(of route: Route) -> String {
        let words = route.template.split { "/{}*.".contains($0) }.filter { $0 != "v1" }
        return route.method.rawValue.lowercased()
            + words.map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
    }

    // MARK: Parameters

    private static func pathParameters(_ route: Route) -> [Object] {
        route.template.split(separator: "/").filter { $0.hasPrefix("{") }.map { part in
            let name = String(part.dropFirst().dropLast(part.hasSuffix("*}") ? 2 : 1))
            let about = pathAbout[name]
            return [
                "name": name, "in": "path", "required": true,
                "description": about?.text ?? "",
                "schema": about?.schema ?? ["type": "string", "minLength": 1],
            ]
        }
    }

    private static var pathAbout: [String: (text: String, schema: Object)] {
        [
            "namespace": (
                "The namespace.",
                ["type": "string", "pattern": "^[a-z0-9_][a-z0-9_-]*$", "maxLength": 63]
            ),
            "key": (
                "The key: UTF-8 without NUL. Slashes need no escaping.", keySchema
            ),
            "manifest": (
                "The hash that identifies the manifest.",
                ["type": "string", "pattern": "^[0-9a-f]{64}$"]
            ),
            "erasure": ("The erasure's ID.", ["type": "string", "pattern": "^[0-9a-f]{32}$"]),
            "release": (
                "`EPOCH.VERSION`.",
                ["type": "string", "pattern": "^[0-9]{1,9}\\.[0-9]{1,9}$"]
            ),
            "place": (
                "The sequence number of a write, from its response.",
                ["type": "string", "pattern": "^[0-9a-f]{1,16}-[1-9][0-9]{0,17}$"]
            ),
            "scope": (
                "A namespace and its audience, such as `menu@all` or `orders@site/s12`.",
                [
                    "type": "string",
                    "pattern":
                        "^[a-z0-9_][a-z0-9_-]{0,62}@(all|(site|group)/[A-Za-z0-9][A-Za-z0-9_.-]{0,62})$",
                ]
            ),
        ]
    }

    private static let cursor = "([0-9a-f]{2})+-[0-9]{1,18}(-[A-Za-z0-9_-]{1,5500})?"

    private static func queryParameters(_ route: Route) -> [Object] {
        route.parameters.compactMap { name in
            let about =
                switch (name, route.template) {
                case ("since", "/v1/revocations/{server*}"): "time"
                case ("after", "/v1/conflicts"): "place after"
                case ("after", "/v1/records/{namespace}/{key*}"): "sibling after"
                default: name
                }
            return queryAbout[about].map { about in
                [
                    "name": name, "in": "query", "required": false, "description": about.text,
                    "schema": about.schema,
                ]
            }
        }
    }

    private static var queryAbout: [String: (text: String, schema: Object)] {
        [
            "site": (
                "The site. Default: the server's own site.",
                ["type": "string", "pattern": "^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$"]
            ),
            "prefix": ("Only keys with this prefix.", ["type": "string"]),
            "after": ("Start after this key.", ["type": "string", "minLength": 1]),
            "limit": (
                "The maximum number of records.",
                ["type": "integer", "minimum": 1, "maximum": 1000]
            ),
            "max_age": (
                "Accept a response that was built up to this many seconds ago; see the header `Age`.",
                ["type": "integer", "minimum": 0, "maximum": ResponseCache.secondsMax]
            ),
            "question": (
                "The kind of report to request.",
                [
                    "type": "string", "default": "status",
                    "enum": Inquiry.Topic.allCases.map(\.name),
                ]
            ),
            "subject": ("The subject of `why`.", ["type": "string", "maxLength": 60]),
            "order": ("Fields to sort by, such as `price.desc,name`.", ["type": "string"]),
            "select": ("Fields to return, comma-separated.", ["type": "string"]),
            "text": ("Words to find with full-text search.", ["type": "string"]),
            "facets": ("Fields to count distinct values of.", ["type": "string"]),
            "total": (
                "Whether to count all matches.", ["type": "string", "enum": ["true", "false"]]
            ),
            "page": (
                "The `page` of the previous response.",
                ["type": "string", "pattern": "^p[0-9]{1,5}$"]
            ),
            "siblings": (
                "Whether to include all concurrent versions.",
                ["type": "string", "enum": ["shown", "all"]]
            ),
            "ack": (
                """
                The acknowledgement level: on this server's disk, on K servers of its site, or \
                also on a central server. The write takes effect even if the level is not reached.
                """,
                [
                    "type": "string", "pattern": "^(local|central|site:([1-9]|1[0-6]))$",
                    "default": "local",
                ]
            ),
            "wait": (
                "How long to wait for the acknowledgement level. After that the response is 202 and lists the servers that have the write.",
                [
                    "type": "string",
                    "pattern": "^([0-9]{1,4}|[12][0-9]{4}|30000)ms$|^([12]?[0-9]|30)s$",
                    "default": "500ms",
                ]
            ),
            "also": (
                "Further sequence numbers of the request, from its response.",
                [
                    "type": "string",
                    "pattern":
                        "^[a-z0-9_][a-z0-9_-]{0,62}@(all|(site|group)/[A-Za-z0-9][A-Za-z0-9_.-]{0,62}):[0-9a-f]{1,16}-[1-9][0-9]{0,17}$",
                ]
            ),
            "namespace": (
                "Only these namespaces, comma-separated (at most 64).",
                [
                    "type": "string",
                    "pattern": "^[a-z0-9_][a-z0-9_-]{0,62}(,[a-z0-9_][a-z0-9_-]{0,62}){0,63}$",
                ]
            ),
            "since": (
                "Resume after this cursor, which comes from a change, a checkpoint or a list. `now` skips existing changes.",
                ["type": "string", "pattern": "^(now|\(cursor))$"]
            ),
            "values": (
                "Whether to include values.", ["type": "string", "enum": ["true", "false"]]
            ),
            "place after": (
                "The `next` of the previous response.",
                [
                    "type": "string",
                    "pattern":
                        "^[a-z0-9_][a-z0-9_-]{0,62}@(all|(site|group)/[A-Za-z0-9][A-Za-z0-9_.-]{0,62}):([a-z0-9]{1,64})?$",
                ]
            ),
            "sibling after": (
                "With `siblings=all`, the `next` of the previous response.",
                ["type": "string", "pattern": "^[0-9a-f]{1,64}\\.[0-9]{1,5}$"]
            ),
            "time": (
                "Milliseconds since 1970.", ["type": "string", "pattern": "^[0-9]{1,15}$"]
            ),
            "follow": (
                "Whether to keep the stream open for new changes.",
                ["type": "string", "enum": ["true", "false"]]
            ),
            "content": (
                "Whether to include published content.",
                ["type": "string", "enum": ["true", "false"]]
            ),
            "dry_run": (
                "Whether only to report what would be done.",
                ["type": "string", "enum": ["true", "false"]]
            ),
            "force": (
                "Whether to leave even if data could be lost.",
                ["type": "string", "enum": ["true", "false"]]
            ),
            "from": ("The host that may receive the key.", ["type": "string", "minLength": 1]),
            "places": (
                "Ranges of chunk indexes, as `FROM-TO`, separated by dots.",
                [
                    "type": "string",
                    "pattern": "^([0-9]{1,6}-[0-9]{1,6}(\\.[0-9]{1,6}-[0-9]{1,6})*)?$",
                ]
            ),
        ]
    }

    private static func header(_ name: String, _ text: String, pattern: String) -> Object {
        [
            "name": name, "in": "header", "required": false, "description": text,
            "schema": ["type": "string", "pattern": pattern] as Object,
        ]
    }

    private static func headers(_ route: Route) -> [Object] {
        // Without its quotes a tag is taken, too: they are easily lost in a shell.
        let tag = "((W/)?\"[!#-~]{1,64}\"|[!#-)+\\--~][!#-+\\--~]{0,63})"
        let tags = "^(|\\*|\(tag)(, ?\(tag))*)$"
        let isRecord = route.template.hasSuffix("{key*}")
        switch route.method {
        case .GET where isRecord:
            return [
                header(
                    "If-None-Match", "Entity tags. If one matches, the response is 304.",
                    pattern: tags)
            ]
        case .PUT where isRecord, .PATCH where isRecord, .DELETE where isRecord:
            return conditions(tags) + [idempotency, origin]
        case .POST where route.template.hasSuffix("/increment"):
            return conditions(tags)
                + [idempotency.merging(["required": true]) { $1 }]
        case .POST where route.template == "/v1/batch":
            return [
                idempotency, origin,
                header(
                    "Prefer", "Omit the per-write results from the response.",
                    pattern: "^return=minimal$"),
            ]
        case .GET where route.template == "/v1/changes":
            return [
                header(
                    "Last-Event-ID", "The same as `since`. Browsers send it when they reconnect.",
                    pattern: "^(|\(cursor))$")
            ]
        default: return []
        }
    }

    private static var origin: Object {
        header(
            "Mesh-Origin", "Marks the write in the change feed.",
            pattern: "^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$")
    }

    private static var idempotency: Object {
        [
            "name": "Idempotency-Key", "in": "header", "required": false,
            "description":
                "A unique ID for the request. A retry with the same ID is applied only once.",
            "schema": ["type": "string", "minLength": 1, "maxLength": 128],
        ]
    }

    /// The conditions of a write.
    private static func conditions(_ pattern: String) -> [Object] {
        [
            header(
                "If-Match",
                "Write only if the key's current entity tag is one of these. `*` matches any value.",
                pattern: pattern),
            header(
                "If-None-Match",
                "`*`: write only if the key has no value. Entity tags: write only if none of them is current.",
                pattern: pattern),
        ]
    }

    static var keySchema: Object {
        [
            "type": "string", "minLength": 1, "maxLength": RecordKey.byteCountMax,
            "pattern": "^[^/\\x00]+(/[^/\\x00]+){0,\(RecordKey.componentsMax - 1)}$",
        ]
    }

    static func reference(_ name: String) -> Object { ["$ref": "#/components/schemas/\(name)"] }
}
