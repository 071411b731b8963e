// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// The OpenAPI 3.1 description of the API, generated from the routes.
///
/// Records, queries and health are described member by member. Trust and content responses are
/// described only as objects.
enum OpenAPI {
    struct NameConflict: Error {
        let name: String
    }

    static let routes: [Route] = [
        Route(
            .GET, "/v1/openapi.json",
            summary: "Get this OpenAPI description.",
            permission: .authenticated, placement: .local,
            responses: [.ok()],
            handler: .inline { _, _ in .now(.json(bytes: document)) })
    ]

    static let document: ByteBuffer = {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do { return ByteBuffer(bytes: try encoder.encode(describe(RouteTable.all))) } catch {
            preconditionFailure("the description of the API cannot be written: \(error)")
        }
    }()

    static func describe(_ routes: [Route]) throws(NameConflict) -> JSONNode {
        var operations: [String: [String: JSONNode]] = [:]
        for route in routes {
            let path: String = route.path.description
            operations[path, default: [:]][route.method.rawValue.lowercased()] = operation(route)
        }
        let paths: JSONNode = .object(operations.mapValues { .object($0) })
        var schemas: [String: Schema] = [:]
        for component in paths.components {
            let other: Schema? = schemas.updateValue(component.schema, forKey: component.name)
            if let other, other != component.schema { throw NameConflict(name: component.name) }
        }
        return [
            "openapi": "3.1.0",
            "info": [
                "title": "Holdfast", "version": .string(meshVersion),
                "description": "The HTTP API of a Holdfast server.",
                "license": ["name": "Apache-2.0", "identifier": "Apache-2.0"],
            ],
            "paths": paths,
            "components": [
                "schemas": .object(schemas),
                "securitySchemes": ["token": ["type": "http", "scheme": "bearer"]],
            ],
            // With `http.loopback: open`, a program on the same host needs no token.
            "security": [["token": []], [:]],
        ]
    }

    private static func operation(_ route: Route) -> JSONNode {
        var responses: [String: JSONNode] = [
            "default": [
                "description": "An error. See `code` and `detail`.",
                "content": content(["application/problem+json": problem]),
            ]
        ]
        for response in route.responses {
            var members: [String: JSONNode] = ["description": .string(response.description)]
            if !response.content.isEmpty { members["content"] = content(response.content) }
            members["headers"] = .object(
                response.headers.mapValues { ["description": .string($0), "schema": .anyText] })
            responses["\(response.status)"] = .object(members)
        }
        var operation: [String: JSONNode] = [
            "summary": .string(route.summary), "operationId": .string(operationID(of: route)),
            "parameters": .array(parameters(of: route)), "responses": .object(responses),
        ]
        if !route.body.content.isEmpty {
            operation["requestBody"] = ["required": true, "content": content(route.body.content)]
        }
        return .object(operation)
    }

    /// The name of the function in a generated client, such as `getRecordsNamespaceKey`.
    private static func operationID(of route: Route) -> String {
        let words = route.path.description.split { "/{}.".contains($0) }.filter { $0 != "v1" }
        return route.method.rawValue.lowercased()
            + words.map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
    }

    private static func parameters(of route: Route) -> [JSONNode] {
        let inPath: [JSONNode] = route.path.variables.map {
            [
                "name": .string($0.name), "in": "path", "required": true,
                "description": .string($0.description), "schema": $0.schema,
            ]
        }
        let others: [JSONNode] = route.parameters.map {
            [
                "name": .string($0.name), "in": .string($0.location.rawValue),
                "required": .boolean($0.isRequired), "description": .string($0.description),
                "schema": $0.schema,
            ]
        }
        return inPath + others
    }

    private static func content(_ schemas: [String: Schema]) -> JSONNode {
        .object(schemas.mapValues { ["schema": $0] })
    }

    private static let problem: Schema = {
        let meanings: [String] = ErrorCode.allCases.map { "`\($0.rawValue)`: \($0.entry.meaning)" }
        let members: [String: Schema] = [
            "code": [
                "type": "string", "enum": .strings(ErrorCode.allCases.map(\.rawValue)),
                "description": .string(meanings.joined(separator: "\n\n")),
            ],
            "title": .text("A short summary of the kind of error."),
            "status": .count("The HTTP status code."),
            "detail": .text("A human-readable explanation of this error."),
            "write": .count("The index, from 0, of the write of a batch that caused the error."),
            "key": .text("The key of that write."),
            "stale": ShardSchemas.stale,
        ]
        return .namedObject("Problem", members, required: ["code", "title", "status", "detail"])
    }()
}
