// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOHTTP1

/// The routes by which the centre examines, restarts and dismisses another server.
struct InquiryResource: Sendable {
    let remote: RemoteInquiries

    func ask(_ call: Call) async throws -> Response {
        let topic: String = call.request.parameter("question") ?? "status"
        let query: LogQuery = try Self.logQuery(of: call.request)
        guard topic == Inquiry.Topic.logs.name, query != LogQuery() else {
            return Response(
                relaying: try await remote.ask(
                    try call.subject(), topic: topic, subject: call.request.parameter("subject")))
        }
        return Response(relaying: try await remote.log(of: try call.subject(), query))
    }

    func restart(_ call: Call) async throws -> Response {
        let reply: RemoteInquiries.Reply = try await remote.order(.restart, to: try call.subject())
        return reply.status == 200 ? Response(status: .accepted) : Response(relaying: reply)
    }

    func dismiss(_ call: Call) async throws -> Response {
        guard let signature = call.request.parameter("signature"), signature.utf8.count == 128
        else { throw Problem(.badQuery, "signature must be 128 hexadecimal digits") }
        let reply = try await remote.order(.leave, subject: signature, to: try call.subject())
        return reply.status == 200 ? Response(status: .accepted) : Response(relaying: reply)
    }

    private static func logQuery(of request: Request) throws -> LogQuery {
        func number(_ name: String) throws -> UInt64? {
            guard let text = request.parameter(name) else { return nil }
            if let number = UInt64(text) { return number }
            throw Problem(.badQuery, "\(name) must be a whole number, not '\(text)'")
        }
        let level: String? = request.parameter("level")
        guard level.map(LogQuery.levels.contains) != false else {
            throw Problem(
                .badQuery, "level must be one of: \(LogQuery.levels.joined(separator: ", "))")
        }
        return LogQuery(since: try number("since"), level: level, before: try number("before"))
    }

    static let routes: [Route] = [
        Route(
            .POST, "/v1/ask/\(rest: .server)",
            summary: "Get the diagnostics of another server.",
            permission: .operatorGrant(.read), placement: .serverOrCentral,
            disk: .respondsDespiteFailure,
            traits: [.unaudited],
            parameters: [
                .query(
                    "question", "The kind of report to request.",
                    schema: [
                        "type": "string", "default": "status",
                        "enum": .strings(Inquiry.Topic.diagnostics.map(\.name)),
                    ]),
                .query(
                    "subject", "The subject of `why`.", schema: ["type": "string", "maxLength": 60]),
                .query("since", "For `logs`: the greatest age, in seconds.", schema: wholeNumber),
                .query(
                    "level", "For `logs`: the lowest level.",
                    schema: ["type": "string", "enum": .strings(LogQuery.levels)]),
                .query(
                    "before", "For `logs`: the `earlier` of the previous response.",
                    schema: wholeNumber),
            ],
            responses: [.ok(FleetSchemas.inquiryResult)],
            handler: .task { try await $0.inquiries.ask($1) }),
        Route(
            .POST, "/v1/restarts/\(rest: .server)",
            summary: "Restart a server, once no other server of its site is restarting.",
            permission: .operatorGrant(.write), placement: .serverOrCentral,
            responses: [.status(202, "The server will restart.")],
            handler: .task { try await $0.inquiries.restart($1) }),
        Route(
            .POST, "/v1/departures/\(rest: .server)",
            summary: "Order a server to hand over its records and leave the mesh.",
            permission: .operatorGrant(.write), placement: .serverOrCentral,
            parameters: [
                .query(
                    "signature", "A revoke key's signature of the server's ID.",
                    schema: .string(matching: "[0-9a-f]{128}"))
            ],
            responses: [.status(202, "The server will try to leave.")],
            handler: .task { try await $0.inquiries.dismiss($1) }),
    ]

    private static let wholeNumber: Schema = .string(matching: "[0-9]{1,19}")
}
