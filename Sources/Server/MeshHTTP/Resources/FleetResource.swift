// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOCore
internal import NIOHTTP1

/// The operator's view of this server, its peers and their sites.
struct FleetResource: Sendable {
    let node: MeshNode
    let service: FleetService

    func status() async throws -> Response { try .json(try await service.statusView()) }

    func peers(_ call: Call) async throws -> Response {
        let view = try await service.peers(of: try Call.site(call.request.parameter("site")))
        return .json { view.write(to: &$0) }
    }

    func sites() async throws -> Response {
        let view = try await service.sites()
        return .json { view.write(to: &$0) }
    }

    func discovery() async throws -> Response { try .json(try await service.discovery()) }

    func why(_ call: Call) async throws -> Response {
        try .json(try await service.why(try Call.subject(call.last)))
    }

    func digests(_ call: Call) throws -> Response {
        try .json(try service.digests(of: call.names.first) { call.access.mayRead($0) })
    }

    func ask(_ call: Call) async throws -> Response {
        let reply = try await service.inquiries.ask(
            try Call.subject(call.last), topic: call.request.parameter("question") ?? "status",
            subject: call.request.parameter("subject"))
        let type = reply.status < 400 ? "application/json" : "application/problem+json"
        return Response(
            status: HTTPResponseStatus(statusCode: Int(reply.status)),
            headers: [.contentType: type], body: .bytes(ByteBuffer(bytes: reply.body)))
    }

    /// The certificate of the server that the rest of the path names.
    func server(_ call: Call) async throws -> Certificate {
        try await service.certificate(of: try Call.subject(call.last))
    }

    func sync() -> Response {
        node.syncNow()
        return Response(status: .accepted)
    }

    /// Removes this server from the mesh; the process then exits by itself.
    func leave(_ call: Call) async throws -> Response {
        let isForced = call.request.parameter("force") == "true"
        let heir: String?
        do { heir = try await node.leave(isForced: isForced) } catch {
            throw Problem(.notHandedOver, "\(error)")
        }
        return try .json(LeaveView(heir: heir))
    }
}
