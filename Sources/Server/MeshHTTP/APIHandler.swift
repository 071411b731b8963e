// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// Authenticates, limits and routes the requests of one listener, before their bodies are read. It
/// also decides whether the HTTP server may cache a response and replay it for identical requests.
final class APIHandler: RequestHandler {
    enum Audience {
        case operators, apps, content, monitors
        /// Published pages on the page port. They get what apps get, except the console.
        case pages

        var usesAPI: Bool { self == .apps || self == .pages }
    }

    /// What admission learns about a request. It survives a thrown error, unlike the verdict.
    private struct Findings {
        var headers: Fields = [:]
        /// The client, if the response may be cached.
        var client: Access?
        var observer: ClientObserver
    }

    /// A larger body is parsed on a reader thread, as it would delay the loop's other connections.
    private static let inlineBodyBytesMax: Int = 16 << 10

    let disk: DiskAccess
    let content: ContentService
    let activity: ActivityService
    let gate: Gatekeeper
    let audience: Audience
    let configuration: APIConfiguration
    let limits: APILimits
    let meter: RequestMeter
    let resources: Resources
    let clients: ClientMonitor

    init(
        disk: DiskAccess, content: ContentService, activity: ActivityService, gate: Gatekeeper,
        audience: Audience, limits: APILimits, resources: Resources, clients: ClientMonitor
    ) {
        self.clients = clients
        (self.disk, self.content, self.activity) = (disk, content, activity)
        (self.gate, self.audience, self.limits) = (gate, audience, limits)
        (self.resources, configuration, meter) = (resources, gate.configuration, resources.meter)
    }

    func admit(_ request: Request, mayBlock: Bool) -> Admission? {
        mayBlock ? admit(request) : try? disk.withoutBlocking { admit(request) }
    }

    private func admit(_ request: Request) -> Admission {
        let mayCache: Bool =
            request.isReplayable && audience != .operators && !resources.mayForwardToShards
        let validity: AccessValidity? = mayCache ? gate.tokens.validity : nil
        var findings = Findings(observer: ClientObserver(monitor: clients))
        var admission: Admission
        do {
            findings.headers = try gate.crossOriginFields(request)
            let verdict = try verdict(request, findings: &findings)
            admission = Admission(verdict, headers: findings.headers)
            // A warning about an unknown site ends when its first server joins. `AccessValidity`
            // does not notice that, so a response with a warning is not cached.
            if let validity, let client = findings.client, !findings.headers.has(.warning),
                gate.isCacheable(client, for: request)
            {
                admission.readmits = { self.readmits($0, as: client, under: validity) }
            }
        } catch {
            admission = Admission(.respond(Response(error: error)), headers: findings.headers)
        }
        if audience.usesAPI || audience == .content {
            admission.observer = findings.observer.observe
        }
        return admission
    }

    /// Whether a cached response may be replayed. If not, the request takes the ordinary path,
    /// which counts and explains any refusal.
    private func readmits(_ peer: Peer, as client: Access, under validity: AccessValidity) -> Bool {
        guard peer.isAuthenticated || client == .anonymous, validity.isValid(for: client),
            !resources.mayForwardToShards, limits.rate.admits(peer, as: client)
        else { return false }
        meter.noteCacheHit()
        ClientObserver(monitor: clients, access: client).observeCacheHit(of: peer)
        return true
    }

    func response(for error: any Error) -> Response {
        let response = Response(error: error)
        if response.errorCode == ErrorCode.internalError.rawValue { disk.log(unexpected: error) }
        return response
    }

    func decorate(_ response: inout Response, for request: Request) {
        if let page = ConsoleResource.securityFields(for: request) {
            return response.headers.add(page)
        }
        for warning in HeaderCheck.warnings(about: request, given: response) {
            response.addWarning(warning)
        }
        // Only published content may run as a page, and only on the page port if there is one.
        if !request.path.hasPrefix("/content/") {
            response.headers.add(Gatekeeper.sandboxHeaders)
        } else if redirectsPages {
            response.headers.add(.contentSecurityPolicy, "sandbox")
        }
    }

    func willSend(_ status: HTTPResponseStatus, requestedAt start: NIODeadline) {
        meter.record(status, since: start)
    }

    func didReceiveOtherProtocol(from peer: Peer) {
        guard audience == .apps, configuration.tls == nil else { return }
        clients.countTLSHandshake(from: peer.address ?? "")
    }

    private var redirectsPages: Bool { audience == .apps && configuration.hasPagePort }

    private var servesContent: Bool {
        switch audience {
        case .operators, .content, .pages: true
        case .apps: configuration.contentListen == nil
        case .monitors: false
        }
    }

    private func verdict(_ request: Request, findings: inout Findings) throws -> Admission.Verdict {
        if request.path == "/healthz" { return .respond(.plain("ok\n")) }
        if audience == .monitors { return try verdictForMonitor(request) }
        // An encrypted server may get its key from a peer while someone is typing an unlock code.
        if audience.usesAPI, request.path == UnlockPage.path {
            try gate.checkHost(request)
            try countRequest(request, of: .anonymous)
            return .respond(UnlockPage.unlocked)
        }
        if let fields = try gate.preflight(request) {
            return .respond(Response(status: .noContent, headers: fields))
        }
        if servesContent, request.path.hasPrefix("/content/"),
            request.method == .GET || request.method == .HEAD
        {
            return try verdictForContent(request, findings: &findings)
        }
        if audience.usesAPI, ConsoleResource.serves(request) {
            try gate.checkHost(request)
            if audience == .pages {
                throw Problem.notFound(
                    "this port serves pages under /content/; the console is on http.listen")
            }
            return .respond(try ConsoleResource.get(request))
        }
        if audience.usesAPI, RouteTable.isPublic(request) {
            try gate.checkHost(request)
            try countRequest(request, of: .anonymous)
            let match: RouteTable.Match = try RouteTable.match(request)
            try checkHeaders(of: request, to: match.route, warningIn: &findings.headers)
            return accept(match, as: .anonymous)
        }
        if audience == .content, RouteTable.isPublic(request),
            ["/client.js", "/v1/servers"].contains(request.path),
            let api = SiteOrigins(configuration: configuration).api(for: request.authority)
        {
            // A published page that imports the client learns the API's origin from this redirect.
            try gate.checkHost(request)
            try countRequest(request, of: .anonymous)
            return .respond(
                Response(status: .temporaryRedirect, headers: [.location: api + request.path]))
        }
        let access = try authenticate(request, for: &findings.observer)
        let unknownSite: String? = try resources.sites.warning(about: request.parameter("site"))
        if let unknownSite { findings.headers[.warning] = unknownSite }
        try countRequest(request, of: access)
        try countConnection(of: request, as: access)
        if audience == .content {
            throw Problem.notFound("this port serves only /content; the API is on http.listen")
        }
        let match: RouteTable.Match
        do { match = try RouteTable.match(request) } catch let refused as MethodRefused
            where request.method == .OPTIONS
        {
            return .respond(Response(status: .noContent, headers: [.allow: refused.allow]))
        }
        try access.require(match.route)
        try checkHeaders(of: request, to: match.route, warningIn: &findings.headers)
        findings.client = access
        return accept(match, as: access)
    }

    private func checkHeaders(
        of request: Request, to route: Route, warningIn headers: inout Fields
    ) throws {
        for warning in try HeaderCheck.warnings(about: request, to: route) {
            headers.add([.warning: warning])
        }
        if let warning = ShardRequestRouter(resources: resources).warning(about: request, to: route)
        {
            headers.add([.warning: warning])
        }
    }

    private func verdictForContent(_ request: Request, findings: inout Findings) throws
        -> Admission.Verdict
    {
        let redirect: Response? = redirectsPages ? try resources.pages.redirect(request) : nil
        if let response = try redirect ?? resources.contentPass.redeem(request) {
            try gate.checkHost(request)
            try countRequest(request, of: .anonymous)
            return .respond(response)
        }
        findings.client = try viewer(of: request, for: &findings.observer)
        let answer = try ContentFileResource(content: content).get(request)
        if case .now(let response) = answer { return .respond(response) }
        let memory = QuotaClaim(on: limits.bodies, for: Access.anonymous.owner)
        return .accept(
            Acceptance(limit: .document, memory: memory, isUrgent: true) { _ in answer })
    }

    private func verdictForMonitor(_ request: Request) throws -> Admission.Verdict {
        guard RouteTable.monitoringPaths.contains(request.path) else {
            let paths = RouteTable.monitoringPaths.sorted().joined(separator: ", ")
            throw Problem.notFound("this port serves only \(paths)")
        }
        try countConnection(of: request)
        return accept(try RouteTable.match(request), as: .anonymous)
    }

    private func accept(_ match: RouteTable.Match, as access: Access) -> Admission.Verdict {
        let limit: BodyLimit = access.bodyLimit(of: match.route)
        let quota: Quota = limit.isStreamed ? limits.streamedBodies : limits.bodies
        return .accept(
            Acceptance(
                limit: limit, memory: QuotaClaim(on: quota, for: access.account),
                isUrgent: match.route.isUrgent
            ) { [self] request in
                let call = Call(request: request, pathValues: match.pathValues, access: access)
                let metered: MeteredRequest? = try limits.rate.meter(call, limit: limit)
                let result: HandlerResult =
                    try ShardRequestRouter(resources: resources).dispatch(call, to: match.route)
                    ?? runInline(call, on: match.route)
                    ?? .blocking { try match.route.handler.run(self.resources, call) }
                let answer: HandlerResult = try metered?.running(result) ?? result
                let audited =
                    Audit(call, to: match.route, in: activity)?.observing(answer) ?? answer
                return try DiskGate(disk: disk).guarding(audited, of: request, to: match.route)
            })
    }

    /// - Returns: nil if the handler has to run on a reader thread.
    private func runInline(_ call: Call, on route: Route) throws -> HandlerResult? {
        guard call.request.body.count <= Self.inlineBodyBytesMax else { return nil }
        return try disk.withoutBlocking { try route.handler.run(resources, call) }
    }

    /// Failed attempts count towards the rate of the host's anonymous client.
    private func authenticate(
        _ request: Request, for observer: inout ClientObserver, isForDisplay: Bool = false
    ) throws -> Access {
        do {
            observer.access = try gate.access(request, isForDisplay: isForDisplay)
            return observer.access
        } catch var problem as Problem {
            if problem == .unauthorised, let secret = Gatekeeper.secret(of: request) {
                let refusal = try gate.tokens.refusal(of: secret)
                observer.anonymousCaller = refusal.caller
                if let reason = refusal.reason { problem = Problem(.unauthorised, reason) }
            }
            if problem == .localTokenMissing { observer.observeLocalRefusal(of: request) }
            try countRequest(request, of: .anonymous)
            throw problem
        }
    }

    /// Call this after the last lookup: a lookup that needs the disk restarts the admission.
    private func countRequest(_ request: Request, of access: Access) throws {
        if audience != .operators { try limits.rate.count(request, of: access) }
    }

    /// Counts the connection as authenticated. The admin socket has no connection limit.
    ///
    /// A guest's connection stays in the unauthenticated pool, where it takes no slot from a till.
    private func countConnection(of request: Request, as access: Access = .anonymous) throws {
        if access.isGuest { return }
        guard audience == .operators || request.peer.markAuthenticated(in: limits.connections)
        else {
            throw Problem.overLimit
        }
    }

    /// Admits a request for published content, and returns its client. Returns nil for a
    /// short-lived content pass or a probe, because a cached response could outlast them.
    private func viewer(of request: Request, for observer: inout ClientObserver) throws -> Access? {
        if configuration.contentOpen {
            try gate.checkHost(request)
            try countRequest(request, of: .anonymous)
            return .anonymous
        }
        if let issuer = try resources.contentPass.issuer(ofCookieIn: request) {
            try gate.checkHost(request)
            try countRequest(request, of: issuer)
            try countConnection(of: request)
            return nil
        }
        // The operator's probe command has only a URL.
        if request.isFromThisHost, content.isProbing(request.path) {
            try gate.checkHost(request)
            try countRequest(request, of: .anonymous)
            return nil
        }
        // Pages of any origin may display published content.
        let access = try authenticate(request, for: &observer, isForDisplay: true)
        try countRequest(request, of: access)
        guard access.mayRead("_content") else {
            throw Problem.forbidden("the token does not allow _content")
        }
        try countConnection(of: request, as: access)
        return access
    }
}
