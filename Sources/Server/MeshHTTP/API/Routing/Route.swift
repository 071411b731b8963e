// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshHTTPServer
internal import MeshQuery
internal import MeshReplication
internal import NIOHTTP1

/// One operation of the API: its path, access rule, shard placement, description and handler.
///
/// Each resource declares its routes. A request is matched before its body arrives, so an unknown
/// path, method or parameter is refused at once, and in the same way for every route.
final class Route: Sendable {
    enum Permission: Equatable {
        /// Any client on the network, without a token.
        case anybody
        /// Any authenticated client. The handler checks the namespaces that the request names.
        case authenticated
        /// A client that may read this system namespace.
        case reads(String)
        /// A client that may write this system namespace.
        case writes(String)
        /// The admin socket, or a token with this permission on `_operator`.
        case operatorGrant(AppGrant.Right)
        case adminSocket

        static let readsMeshNamespace: Permission = .reads(NamespacePolicy.meshNamespace)
        static let writesMeshNamespace: Permission = .writes(NamespacePolicy.meshNamespace)
    }

    /// What a route needs of the disk, which decides its response while the disk has failed.
    enum DiskUse {
        case writes, reads
        /// The route tells operators what is wrong.
        case respondsDespiteFailure
    }

    enum Trait {
        /// Any other query parameter is passed to the handler as a filter, and may be repeated.
        case takesFilters
        /// The JSON body may have a member `site`, which takes precedence over the parameter.
        case siteInBody
        /// Each write in the body has its own condition.
        case conditionsInBody
        /// It changes no data although its method is not `GET`, so the audit log omits it.
        case unaudited
        /// The port `metrics.listen` serves it too, without a token.
        case monitoring
        /// What one shard does not find, no shard has, so a 404 is not marked as partial.
        case notFoundIsFinal
        /// It only reads and can be costly, so its task is cancelled when the client has gone.
        case endsWithClient
    }

    struct Handler: Sendable {
        let run: @Sendable (Resources, Call) throws -> HandlerResult

        /// Starts on an event loop, where services respond from memory alone. If they cannot, it
        /// runs again on a reader thread, so it must have no side effect before its first read.
        static func inline(_ run: @escaping @Sendable (Resources, Call) throws -> HandlerResult)
            -> Handler
        {
            Handler(run: run)
        }

        /// Runs once, in a task that may wait.
        static func task(
            _ respond: @escaping @Sendable (Resources, Call) async throws -> Response
        ) -> Handler {
            Handler { api, call in .later { try await respond(api, call) } }
        }

        /// Runs like `task`, and responds with 204 unless it throws.
        static func action(
            _ perform: @escaping @Sendable (Resources, Call) async throws -> Void
        ) -> Handler {
            Handler.task { api, call in
                try await perform(api, call)
                return Response(status: .noContent)
            }
        }
    }

    let method: HTTPMethod
    let path: PathTemplate
    let summary: String
    let permission: Permission
    let placement: Placement
    let parameters: [Parameter]
    let queryNames: [String]
    let headerNames: [FieldName]
    let body: RequestBody
    /// Every route can also respond with a problem.
    let responses: [ResponseDescription]
    let diskUse: DiskUse
    let traits: [Trait]
    let handler: Handler

    /// - Parameter disk: By default, `GET` reads and every other method writes.
    init(
        _ method: HTTPMethod, _ path: PathTemplate, summary: String,
        permission: Permission, placement: Placement = .partial, disk: DiskUse? = nil,
        traits: [Trait] = [],
        parameters: [Parameter] = [], body: RequestBody = .ignored,
        responses: [ResponseDescription], handler: Handler
    ) {
        self.method = method
        self.path = path
        self.summary = summary
        self.permission = permission
        self.placement = placement
        diskUse = disk ?? (method == .GET ? .reads : .writes)
        self.traits = traits
        self.parameters = parameters
        queryNames = parameters.filter { $0.location == .query }.map(\.name)
        headerNames = parameters.filter { $0.location == .header }.map { FieldName($0.name) }
        self.body = body
        self.responses = responses
        self.handler = handler
    }

    var title: String { "\(method.rawValue) \(path)" }

    /// Whether it runs outside the reader threads, so that it responds while they are stuck.
    var isUrgent: Bool { permission == .anybody && method == .GET }

    var makesChanges: Bool { method != .GET && !(diskUse == .reads && traits.contains(.unaudited)) }

    func check(_ request: Request) throws {
        var seen: [String] = []
        for (name, value) in try request.parameters() {
            guard queryNames.contains(name) else {
                if traits.contains(.takesFilters) { continue }
                let known: String =
                    queryNames.isEmpty
                    ? "no parameters" : "only " + queryNames.sorted().joined(separator: ", ")
                throw Problem(
                    .unknownParameter, "unknown parameter '\(name)': \(title) takes \(known)")
            }
            if traits.contains(.takesFilters), QueryParameters.mayRepeat((name, value)) { continue }
            guard !seen.contains(name) else {
                throw Problem(
                    .repeatedParameter,
                    "the parameter '\(name)' is repeated, with the value '\(value)'; give it once")
            }
            seen.append(name)
        }
    }
}
