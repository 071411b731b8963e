// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshHTTPServer
internal import NIOHTTP1

/// Writes an audit log entry for each successful change that was made with an operator's token, or
/// that has the header `Mesh-Audit`. Guests cannot add entries.
struct Audit: Sendable {
    /// The console sends this header, so that its changes are logged under an app's token too.
    private static let header = FieldName("Mesh-Audit")

    private let activity: ActivityService
    private let call: Call

    init?(_ call: Call, to route: Route, in activity: ActivityService) {
        guard route.method != .GET, !call.access.isAdmin, !call.access.isGuest,
            call.access.operatorRight != nil || call.request.headers.has(Self.header),
            !route.traits.contains(.unaudited)
        else { return nil }
        let isDryRun: Bool =
            route.queryNames.contains("dry_run") && call.request.parameter("dry_run") == "true"
        if isDryRun { return nil }
        (self.activity, self.call) = (activity, call)
    }

    /// Wraps a handler's result, so that it is logged if it succeeds.
    func observing(_ result: HandlerResult) -> HandlerResult {
        switch result {
        case .now(let response): .now(log(response))
        case .blocking(let next): .blocking { observing(try next()) }
        case .later(let make): .later { log(try await make()) }
        case .callback(let start):
            .callback { reply in start { make in reply { log(try make()) } } }
        }
    }

    private func log(_ response: Response) -> Response {
        guard response.status.code < 300 else { return response }
        let request = call.request
        let target = request.path + (call.site.map { "?site=\($0)" } ?? "")
        activity.audit(
            "\(request.method.rawValue) \(target)", by: call.access,
            from: request.peer.address)
        return response
    }
}
