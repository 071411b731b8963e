// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOCore
internal import NIOHTTP1

/// Reports applications' requests to the `ClientMonitor`, which detects failing or slow clients.
struct ClientObserver: Sendable {
    /// Errors that do not count as failures, because a working application expects them. For
    /// example, `floor` only says that a bounded counter would drop below zero.
    private static let expectedErrors: Set<ErrorCode?> = [
        .notFound, .unknownContent, .floor, .ambiguous, .preconditionFailed, .cursorGone,
        // These have a health issue of their own.
        .revoked, .leaving, .diskFull,
    ]
    private static let interactivePaths: Set<Substring> = ["records", "batch", "query"]
    private static let bulkPaths: Set<Substring> = ["files", "changes", "statements"]
    private static let bulkBytes: Int = 16 << 10

    let monitor: ClientMonitor
    var access: Access = .anonymous
    var anonymousCaller: ClientMonitor.Caller? = .unauthenticated

    /// The caller to report; nil for a guest or a person at the console, who are not monitored. A
    /// delegated token counts as its parent.
    private var caller: ClientMonitor.Caller? {
        switch access {
        case .token(let token):
            token.isForApp && !token.isGuest ? .token(token.descent?.parentName ?? token.name) : nil
        case .local, .admin: .local
        case .anonymous: anonymousCaller
        }
    }

    /// Counts a response from the cache. To keep that path fast, each connection accumulates its
    /// hits and reports them once per monitoring period.
    func observeCacheHit(of peer: Peer) {
        guard let count = peer.countCacheHit(in: monitor.period), access != .anonymous, let caller
        else {
            return
        }
        monitor.count(caller, at: peer.address ?? "", isWrite: false, failure: nil, times: count)
    }

    /// Ignores the console's first request, and a scanner's, which no open server would serve.
    func observeLocalRefusal(of request: Request) {
        if request.headers.has(.secFetchSite), request.path == "/v1/whoami" { return }
        if request.path.hasPrefix("/content/") || (try? RouteTable.match(request)) != nil {
            monitor.countLocalRefusal()
        }
    }

    func observe(_ request: Request, _ response: Response, since start: NIODeadline) {
        guard let caller else { return }
        let isSlow: Bool = (.now() - start).nanoseconds >= ClientMonitor.slowNanoseconds
        let failure: ClientMonitor.Failure? =
            isSlow || response.errorCode != nil ? failure(of: request, response) : nil
        if case .anonymous = access, failure == nil { return }
        monitor.count(
            caller, at: request.peer.address ?? "", isWrite: request.isWrite, failure: failure)
    }

    /// Classifies a failed or slow response. Returns nil if it is no sign of a struggling app.
    private func failure(of request: Request, _ response: Response) -> ClientMonitor.Failure? {
        if let code = response.errorCode, Self.expectedErrors.contains(ErrorCode(rawValue: code)) {
            return nil
        }
        // Imports and bridge connectors expect `exists` for log entries that they send again.
        if response.errorCode == ErrorCode.exists.rawValue,
            request.headers[.prefer] != nil || request.headers[.writeOrigin] != nil
        {
            return nil
        }
        let path: [Substring] = request.path.split(separator: "/", maxSplits: 3)
        guard path.count > 1, path.last != "dry-run" else { return nil }
        let isInteractive: Bool = path[0] == "v1" && Self.interactivePaths.contains(path[1])
        if response.errorCode != nil {
            guard isInteractive || path[0] == "content" || Self.bulkPaths.contains(path[1])
            else { return nil }
        } else {
            // Slowness counts only for small requests that did not ask to wait for replication.
            guard isInteractive, !response.wasAskedToWait, request.body.count < Self.bulkBytes,
                request.parameter("ack") ?? "local" == "local"
            else { return nil }
        }
        let namespace: String =
            isInteractive && access != .anonymous && path.count > 2 ? String(path[2]) : ""
        return (response.errorCode, Name.isValid(namespace) ? namespace : nil)
    }
}
