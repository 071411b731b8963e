// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOHTTP1

/// `/v1/acknowledgements`: how far an earlier write has replicated. The URL identifies the write by
/// its log position, `GENERATION-SEQUENCE`, which the API calls a place.
struct AcknowledgementResource: Sendable {
    private static let positionsMax = 64

    let acknowledger: Acknowledger
    let node: NodeID
    /// Whether `http.legacy` is set, which names servers without their site.
    let isLegacy: Bool

    func get(_ call: Call) async throws -> Response {
        var positions: Set = [try position(call.lastPathVariable, in: call.name)]
        let others = (call.request.parameter("also") ?? "").split(separator: ",")
        for text in others {
            let parts = text.split(separator: ":", omittingEmptySubsequences: false)
            guard parts.count == 2, others.count < Self.positionsMax else {
                throw Problem(
                    .badPlace,
                    "'also' takes up to \(Self.positionsMax - 1) items like SCOPE:POSITION")
            }
            positions.insert(try position(String(parts[1]), in: String(parts[0])))
        }
        let status = try await acknowledger.status(
            of: positions, try MeshWriteOptions(call), as: call.access)
        return try .json(view(status), status: status.isReached ? .ok : .accepted)
    }

    func view(_ acknowledgement: Acknowledgement) -> AcknowledgementView {
        AcknowledgementView(
            ack: acknowledgement.required.name, reached: acknowledgement.isReached,
            durableOn: acknowledgement.servers.map { isLegacy ? $0.name : $0.description })
    }

    /// The URL to poll; nil if the level is reached or this server cannot track it.
    static func url(of acknowledgement: Acknowledgement) -> String? {
        if acknowledgement.pending.isEmpty { return nil }
        let items = acknowledgement.pending.prefix(positionsMax).map { position in
            let scope = position.scope.description.split(separator: "/").joined(separator: "%2F")
            return (
                scope: scope, position: "\(position.dot.author.generation)-\(position.dot.sequence)"
            )
        }
        guard let first = items.first else { return nil }
        let also = items.dropFirst().map { "\($0.scope):\($0.position)" }.joined(separator: ",")
        return
            "/v1/acknowledgements/\(first.scope)/\(first.position)?ack=\(acknowledgement.required.name)"
            + (also.isEmpty ? "" : "&also=\(also)")
    }

    private func position(_ text: String, in scope: String) throws -> LogPosition {
        guard let scope = Scope(scope) else {
            throw Problem(.badScope, "'\(scope)' is not a scope such as orders@site/s12")
        }
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 2, let generation = UInt64(parts[0], radix: 16),
            let sequence = UInt64(parts[1]), (1...Dot.sequenceMax).contains(sequence)
        else {
            throw Problem(
                .badPlace, "'\(text)' is not a log position; use the URL that the write returned")
        }
        let author = Author(node: node, generation: WriterGeneration(generation))
        return LogPosition(scope: scope, dot: Dot(author: author, sequence: sequence))
    }
}

extension AcknowledgementResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/acknowledgements/\(.scope)/\(logPosition)",
            summary: "Check the acknowledgement level of an earlier write to this server.",
            permission: .authenticated, placement: .scope,
            parameters: [
                .ack, .wait,
                .query(
                    "also", "Further sequence numbers of the request, from its response.",
                    schema: .string(matching: "\(Syntax.scope):\(Syntax.logPosition)")),
            ],
            responses: [
                .json(
                    200, "The requested level is reached.", schema: RecordSchemas.acknowledgement),
                .json(
                    202, "The requested level is not known to be reached.",
                    schema: RecordSchemas.acknowledgement),
            ],
            handler: .task { try await $0.acknowledgements.get($1) })
    ]

    private static let logPosition = PathVariable(
        name: "place", description: "The sequence number of a write, from its response.",
        schema: .string(matching: Syntax.logPosition))
}

extension Parameter {
    static let ack: Parameter = .query(
        "ack",
        """
        The acknowledgement level: on this server's disk, on K servers of its site, also on a \
        central server, or (`delivered`) also on a server of the site that the record belongs to. \
        The write takes effect even if the level is not reached. Default: the level of the namespace.
        """,
        schema: .string(matching: "(local|central|delivered|site:([1-9]|1[0-6]))"))
    static let wait: Parameter = .query(
        "wait",
        """
        How long to wait for the acknowledgement level. After that the response is 202 and lists \
        the servers that have the write.
        """,
        schema: [
            "type": "string", "default": "500ms",
            "pattern": "^([0-9]{1,4}|[12][0-9]{4}|30000)ms$|^([12]?[0-9]|30)s$",
        ])
}

extension MeshWriteOptions {
    init(_ call: Call) throws {
        self.init(site: call.site, idempotencyKey: call.request.headers[.idempotencyKey])
        origin = call.request.headers[.writeOrigin]
        if let text = call.request.headers[.writeRetry] {
            guard let flag = Bool(text) else {
                throw Problem(.badRetry, "Mesh-Retry must be true or false, not '\(text)'")
            }
            isRetry = flag
        }
        let ack: String? = call.request.parameter("ack")
        awaitsDelivery = ack == AckLevel.delivered.name
        if let text = ack, !awaitsDelivery {
            guard let level = AckLevel(name: text) else {
                throw Problem(
                    .badAck,
                    "ack must be local, central, delivered, or site:K with K from 1 to 16, not '\(text)'"
                )
            }
            acknowledgement = Acknowledgement.Level(level)
        }
        if let text = call.request.parameter("wait") {
            guard let time = Duration(wait: text) else {
                throw Problem(.badWait, "wait must be a time such as 500ms or 2s, not '\(text)'")
            }
            // Only so many writes can wait at once, and guests must leave room for tills.
            wait = call.access.isGuest ? min(time, .seconds(2)) : time
        }
    }
}
