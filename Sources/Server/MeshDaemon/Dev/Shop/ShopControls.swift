// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshHTTP
import MeshHTTPServer
import NIOCore
import NIOHTTP1
import Synchronization

/// The HTTP API with which the example shop's page stops servers, cuts WAN links and starts offers.
final class ShopControls: RequestHandler {
    struct Secrets: Sendable {
        let kiosk: String
        let invitation: String
    }

    /// The link for customers' phones, which a real shop would print.
    private struct Poster: Encodable {
        let url: String
        let qr: [String]
    }

    private struct Site: Encodable {
        let name: String
        let online: Bool
        /// Whether each server is running, by name.
        let servers: [String: Bool]
        let kiosk: String?
        let console: String?
        let poster: Poster?
    }

    private static let connectionsMax: Int = 64
    /// Any origin may call, because only a token, which no browser adds by itself, grants access.
    private static let headers: Fields = [
        .accessControlAllowOrigin: "*", .accessControlAllowHeaders: "Authorization",
        .accessControlMaxAge: "600", .cacheControl: "no-store",
    ]

    private let port: Int
    private let supervisor: DevSupervisor
    private let network: DevNetwork
    private let office: HeadOffice
    private let tokens = Mutex<[String: Secrets]>([:])
    private let pagePorts: Mutex<[String: UInt16]> = Mutex([:])
    private let bodies = Quota(total: 0) {}

    init(port: Int, supervisor: DevSupervisor, network: DevNetwork, office: HeadOffice) {
        (self.port, self.supervisor) = (port, supervisor)
        (self.network, self.office) = (network, office)
    }

    /// Authorises a shop's kiosk page to call this API with its token.
    func accept(_ secrets: Secrets, of shop: String) { tokens.withLock { $0[shop] = secrets } }

    func setPagePort(_ port: UInt16?, of node: DevNode) {
        pagePorts.withLock { $0[node.name] = port }
    }

    /// The link that opens and enrols a shop's kiosk; nil while none of its servers is running.
    func kioskLink(of shop: String) -> String? {
        guard let token = tokens.withLock({ $0[shop]?.kiosk }), let node = node(of: shop) else {
            return nil
        }
        return "\(pages(of: node, at: node.url))#token=\(token)&demo=\(port)"
    }

    func serve() async throws {
        let connections = ConnectionLimiter(
            quota: Quota(total: Self.connectionsMax) {}, anonymousLimit: Self.connectionsMax
        ) {}
        try await HTTPServer(
            name: "meshd", handler: self, executor: globalConcurrentExecutor,
            connections: connections, encryption: nil
        ).run(on: .tcp(host: "127.0.0.1", port: port)) {}
    }

    func admit(_ request: Request, mayBlock: Bool) -> Admission? {
        if request.method == .OPTIONS {
            return Admission(.respond(Response(status: .noContent)), headers: Self.headers)
        }
        let accepted: [String?] = tokens.withLock { $0.values.map { "Bearer " + $0.kiosk } }
        guard accepted.contains(request.headers[.authorization]) else {
            let refusal: Response = Self.text(.forbidden, "open the link that meshd printed")
            return Admission(.respond(refusal), headers: Self.headers)
        }
        let terms = Acceptance(
            limit: BodyLimit(bytes: 0), memory: QuotaClaim(on: bodies, for: ""), isUrgent: false
        ) { (request: Request) -> HandlerResult in .later { try await self.respond(to: request) } }
        return Admission(.accept(terms), headers: Self.headers)
    }

    func response(for error: any Error) -> Response {
        Self.text(error is HTTPFailure ? .badRequest : .serviceUnavailable, "\(error)")
    }

    func decorate(_ response: inout Response, for request: Request) {}

    private func respond(to request: Request) async throws -> Response {
        if request.method == .GET, request.path == "/sites" {
            return Response(
                status: .ok, headers: [.contentType: "application/json"],
                body: .bytes(ByteBuffer(bytes: try JSONEncoder().encode(sites))))
        }
        guard request.method == .POST, try await perform(request.path) else {
            return Self.text(.notFound, "there is no switch \(request.method) \(request.path)")
        }
        return Response(status: .noContent)
    }

    /// - Returns: whether the path names an action.
    private func perform(_ path: String) async throws -> Bool {
        for node in supervisor.nodes {
            switch path {
            case "/servers/\(node.name)/on": supervisor.start(node)
            case "/servers/\(node.name)/off": supervisor.crash(node)
            case "/wan/\(node.site)/on": network.restore(node.site)
            case "/wan/\(node.site)/off": network.disconnect(node.site)
            case "/offer": try await office.scheduleOffer(in: 20)
            default: continue
            }
            return true
        }
        return false
    }

    private var sites: [Site] {
        let running: [String: pid_t] = supervisor.running
        return Dictionary(grouping: supervisor.nodes, by: \.site).map { site, nodes in
            Site(
                name: site, online: network.isOnline(site),
                servers: nodes.reduce(into: [:]) { $0[$1.name] = running[$1.name] != nil },
                kiosk: kioskLink(of: site), console: node(of: site).map { $0.url + "/ui" },
                poster: poster(of: site))
        }
    }

    private func poster(of shop: String) -> Poster? {
        guard let token = tokens.withLock({ $0[shop]?.invitation }), let node = node(of: shop)
        else { return nil }
        let url: String = "\(pages(of: node, at: node.lanURL))guest.html#\(token)"
        return QRCode.rows(of: url).map { Poster(url: url, qr: $0) }
    }

    /// Links cannot rely on the redirect to the page port, because a service worker that an older
    /// mesh has left on the API's port would intercept it.
    private func pages(of node: DevNode, at api: String) -> String {
        let port: Int = pagePorts.withLock { $0[node.name] }.map { Int($0) } ?? node.http.port
        let base: Substring = api.dropLast(String(node.http.port).count)
        return "\(base)\(port)/content/\(HeadOffice.channel)/"
    }

    private func node(of site: String) -> DevNode? {
        supervisor.nodes.first { $0.site == site && supervisor.running[$0.name] != nil }
    }

    private static func text(_ status: HTTPResponseStatus, _ text: String) -> Response {
        Response(
            status: status, headers: [.contentType: "text/plain; charset=utf-8"],
            body: .bytes(ByteBuffer(string: text + "\n")))
    }
}
