// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import NIOCore
internal import NIOHTTP1

extension Routes {
    /// The changes after a cursor, then those that come: as server-sent events or lines of JSON.
    func changes(_ call: Call) throws -> Response {
        let (request, access) = (call.request, call.access)
        let isNDJSON = Accept.names("application/x-ndjson", in: request.headers[.accept])
        let follows = try flag("follow", request, code: .badFollow)
        var filter = FeedFilter(access: access)
        filter.hasValues = try flag("values", request, code: .badValues)
        filter.prefix = Array((request.parameter("prefix") ?? "").utf8)
        filter.namespaces = try namespaces(request, access)
        filter.site = try Self.site(request.parameter("site"))
        let (start, gone) = try start(request, filter, isNDJSON: isNDJSON)
        let claim = Claim(on: feeds, for: access.owner)
        guard claim.take(1), let wakes = node.changes.wakes() else {
            throw Problem(
                .tooManyFeeds,
                """
                at most \(ChangeHub.waitersMax) feeds are open at once, half of them by one client
                """)
        }
        let type = isNDJSON ? "application/x-ndjson" : "text/event-stream"
        let asked = filter
        var response = Response(
            status: .ok, headers: [.contentType: type, .cacheControl: "no-store"],
            body: .stream { writer in
                defer { claim.release() }
                var feed = ChangeFeed(self, asked, isNDJSON: isNDJSON, from: start)
                if let gone { try await writer.write(try feed.gone(gone)) }
                try await feed.tell(writer, isFirst: true)
                guard follows else { return }
                // A client that left is noticed by the next write, a heartbeat at the latest.
                for await _ in wakes { try await feed.tell(writer) }
            })
        response.isEndless = follows
        return response
    }

    private func flag(_ name: String, _ request: Request, code: ErrorCode) throws -> Bool {
        let text = request.parameter(name) ?? "true"
        guard let flag = Bool(text) else {
            throw Problem(code, "\(name)=\(text): it is 'true' or 'false'")
        }
        return flag
    }

    private func namespaces(_ request: Request, _ access: Access) throws -> [String] {
        let names =
            request.parameter("namespace")?.split(separator: ",", omittingEmptySubsequences: false)
            .map(String.init) ?? []
        for name in names where !Name.isValidNamespace(name) {
            throw Problem(.badNamespace, "'\(name)' is not a namespace")
        }
        guard names.count <= Checkpoint.scopesMax else {
            throw Problem(.limit, "\(Checkpoint.scopesMax) namespaces at most")
        }
        for name in names where !access.knows(name) {
            throw Problem.forbidden("the token does not allow to read \(name)")
        }
        return Set(names).sorted()
    }

    /// - Returns: where the client begins, and why that is the beginning, where a browser wanted to
    ///   go on: it cannot read why a connection was refused.
    private func start(
        _ request: Request, _ filter: FeedFilter, isNDJSON: Bool
    ) throws -> (start: FollowerStart, gone: Problem?) {
        let beginning = FollowerStart(at: .beginning)
        // A browser that has seen no event may send none, or an empty one.
        let last = request.headers[.lastEventID].flatMap { $0.isEmpty ? nil : $0 }
        guard let text = last ?? request.parameter("since") else { return (beginning, nil) }
        if text == "now" { return (FollowerStart(at: store.lastPosition), nil) }
        let cursor = try FeedCursor(text)
        if let start = try store.resume(cursor.bookmark, of: cursor.epoch, { filter.shows($0) }) {
            return (start, nil)
        }
        let problem = Problem(
            .cursorGone,
            """
            the cursor is of an earlier database, or of another server that had told what this one \
            does not know; list the records and follow from there
            """)
        guard last != nil, !isNDJSON else { throw problem }
        return (beginning, problem)
    }

    // MARK: Conflicts

    /// Keys whose values contradict each other, of all namespaces or of one.
    func conflicts(_ call: Call) throws -> Response {
        let (request, access) = (call.request, call.access)
        let limit = try limit(request) ?? 100
        let wanted = try namespaces(request, access)
        for name in wanted where !access.mayRead(name) {
            throw Problem.forbidden("the token does not allow to read all of \(name)")
        }
        let site = try Self.site(request.parameter("site"))
        let after = try request.parameter("after").map(Self.pageStart)
        // Entries of logs do not contradict each other, and counters add up.
        let kinds = Dictionary(grouping: try store.policies(), by: \.namespace).filter { _, all in
            all.contains { [.register, .fields].contains($0.policy.merge) }
        }
        let scopes = try store.scopes().filter { scope in
            kinds[scope.namespace] != nil
                && (wanted.isEmpty || wanted.contains(scope.namespace))
                && access.mayRead(scope.namespace) && after.map { scope >= $0.scope } ?? true
                && site.map { scope.audience == .site($0) } ?? true
        }
        var view = ConflictsView(conflicts: [])
        var rest = scopes[...]
        // A part of one large scope a request, or some small ones: never all that is here.
        while let scope = rest.popFirst() {
            let key = after.flatMap { $0.scope == scope ? $0.key : nil }
            let found = try store.conflicts(
                in: scope, after: key, limit: limit - view.conflicts.count)
            view.conflicts += found.states.map { state in
                ConflictView(
                    scope: scope.description, key: state.key.description, etag: state.etag,
                    versions: state.versions.map { self.view(scope, state, version: $0) })
            }
            view.next = found.next.map { "\(scope):\($0)" } ?? rest.first.map { "\($0):" }
            let isFull = view.conflicts.count >= limit || scopes.count - rest.count >= 64
            if found.next != nil || isFull { break }
        }
        return try Self.json(view)
    }

    /// `SCOPE:KEY`, or `SCOPE:` for the scope's beginning.
    private static func pageStart(_ text: String) throws -> (scope: Scope, key: RecordKey?) {
        let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, let scope = Scope(String(parts[0])) else {
            throw Problem(.badAfter, "'\(text)' is not the 'next' of an answer")
        }
        if parts[1].isEmpty { return (scope, nil) }
        do throws(KeyError) { return (scope, try RecordKey(String(parts[1]))) } catch {
            throw Problem(.badAfter, "\(error)")
        }
    }
}
