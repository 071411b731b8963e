// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import NIOHTTP1
internal import Synchronization

/// Keeps published pages off the console's origin by sending browsers to the page port, and warns
/// the operator where that does not happen.
final class PageOrigin: Sendable {
    private static let retryInterval: Duration = .seconds(2)
    private static let fetchMode: FieldName = FieldName("Sec-Fetch-Mode")
    private static let upgradeRequests: FieldName = FieldName("Upgrade-Insecure-Requests")
    private static let serviceWorker: FieldName = FieldName("Service-Worker")

    private let configuration: APIConfiguration
    private let content: ContentService
    /// Why the page port is closed; nil while it is open.
    private let failure: Mutex<String?> = Mutex("the server is starting")

    init(configuration: APIConfiguration, content: ContentService) {
        self.configuration = configuration
        self.content = content
    }

    /// Runs the page port's listener until the task is cancelled. The operator did not choose this
    /// port, so the server runs without it for as long as another program has it.
    ///
    /// - Parameter ready: called once, after the first attempt.
    func listen(
        logger: Logger, ready: @escaping @Sendable () async -> Void,
        serve: (_ opened: @escaping @Sendable () async -> Void) async throws -> Void
    ) async {
        var isFirst: Bool = true
        repeat {
            do {
                return try await serve { [self, isFirst] in
                    failure.withLock { $0 = nil }
                    if isFirst { await ready() }
                }
            } catch {
                let reason: String = "\(error); free that port, or set content.listen"
                failure.withLock { $0 = reason }
                if isFirst {
                    logger.log(.pagePortClosed, "Browsers cannot open published pages: \(reason)")
                    await ready()
                }
            }
            isFirst = false
        } while (try? await Task.sleep(for: Self.retryInterval)) != nil
    }

    /// Redirects a browser that would run a published file on the API's port; nil for any other
    /// request. Safety does not rest on this guess, because the files that stay are sandboxed.
    func redirect(_ request: Request) throws -> Response? {
        // Over plain HTTP, browsers mark a navigation only with `Upgrade-Insecure-Requests`.
        let headers: Fields = request.headers
        guard
            headers[Self.fetchMode] == "navigate" || headers.has(Self.upgradeRequests)
                || headers.has(Self.serviceWorker)
        else { return nil }
        // A link may hold a token, which must not reach another program on that port.
        if let closure { return .plain(closure + "\n", status: .serviceUnavailable) }
        guard !hasLostHost(request),
            let origin: String = SiteOrigins(configuration: configuration).content(for: request)
        else {
            throw Problem(
                .hostRefused,
                "pages have their own port, so a proxy must preserve Host and forward that port too"
            )
        }
        let query: String = request.query.isEmpty ? "" : "?\(request.query)"
        return Response(
            status: .temporaryRedirect, headers: [.location: origin + request.path + query])
    }

    /// Adds a warning if this server has pages that are not isolated, or that cannot be opened.
    func addingWarning(to response: Response) -> Response {
        guard let warning: String = closure ?? sharing,
            content.served.values.contains(where: \.active.hasPages)
        else { return response }
        var response: Response = response
        response.addWarning(warning)
        return response
    }

    private var closure: String? {
        guard configuration.hasPagePort else { return nil }
        return failure.withLock { $0 }.map { "browsers cannot open published pages: \($0)" }
    }

    private var sharing: String? {
        guard configuration.sharesOrigin, configuration.usesPagePort == nil,
            let api: Address = configuration.address(for: .apps)
        else { return nil }
        return """
            published pages share the console's origin and could take it over; set \
            'content.listen: auto' on each server of the site, and open the kiosks again on port \
            \(PagePort.of(apiPort: api.port)) (first read 'Published pages' in the manual)
            """
    }

    /// Whether a proxy has replaced the browser's `Host` with this listener's loopback address.
    private func hasLostHost(_ request: Request) -> Bool {
        guard let called = Address(request.authority), SiteOrigins.isLoopback(called.bareHost),
            called.port == configuration.address(for: .apps)?.port
        else { return false }
        // No browser speaks HTTP/1.0, but nginx's bare `proxy_pass` does.
        return request.isHTTP10 || FieldName.proxyHeaders.contains { request.headers.has($0) }
    }
}
