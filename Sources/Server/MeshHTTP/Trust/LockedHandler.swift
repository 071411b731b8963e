// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// The routes of a server that waits for the key to its encrypted store. Tokens are in that store,
/// so the one-time unlock code is the only credential.
struct LockedHandler: RequestHandler {
    private static let bodyLimit: BodyLimit = BodyLimit(bytes: 4096)
    private static let refusal: Problem = Problem(
        .locked,
        "this server is locked and waits for its encryption key ('meshctl status' shows how to unlock it)"
    )

    let lock: ServerLock
    let audience: APIHandler.Audience
    let hosts: @Sendable () -> [String]
    let bodies: Quota

    func admit(_ request: Request, mayBlock: Bool) -> Admission? {
        do { return Admission(try verdict(request)) } catch {
            return Admission(.respond(Response(error: error)))
        }
    }

    func response(for error: any Error) -> Response { Response(error: error) }

    func decorate(_ response: inout Response, for request: Request) {
        if !response.headers.has(.contentSecurityPolicy) {
            response.headers.add(Gatekeeper.sandboxHeaders)
        }
    }

    private func verdict(_ request: Request) throws -> Admission.Verdict {
        // `/livez` passes, as a restart would not help. `/healthz` fails, because clients take it
        // for readiness.
        if request.path == "/livez" { return .respond(.plain("ok\n")) }
        if audience == .monitors { throw Self.refusal }
        guard request.path == "/v1/lock" || request.path == UnlockPage.path else {
            guard request.headers[.accept]?.hasPrefix("text/html") == true else {
                throw Self.refusal
            }
            return .respond(UnlockPage.notice)
        }
        if audience != .operators { try Gatekeeper.check(request.authority, isAmong: hosts()) }
        let isPage: Bool = request.path == UnlockPage.path
        switch request.method {
        case .GET, .HEAD:
            return .respond(try isPage ? UnlockPage.form(lock.view) : Response.json(lock.view))
        case .POST:
            let memory = QuotaClaim(on: bodies, for: Access.anonymous.owner)
            return .accept(
                Acceptance(limit: Self.bodyLimit, memory: memory, isUrgent: false) { request in
                    .read { try isPage ? submitForm(request) : submitJSON(request) }
                })
        default: throw Self.refusal
        }
    }

    private func submitJSON(_ request: Request) throws -> Response {
        try lock.open(code: try request.json(UnlockCodeBody.self, members: ["code"]).code)
        return try .json(lock.view)
    }

    private func submitForm(_ request: Request) throws -> Response {
        let groups: [String] = try UnlockPage.groups(in: request.body)
        do { try lock.open(code: groups.joined(separator: " ")) } catch {
            return UnlockPage.form(lock.view, typed: groups, problem: Problem(reporting: error))
        }
        return UnlockPage.unlocked
    }
}
