// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// The servers of a site as one: a program has its answer as long as any of them gives one.
///
/// It begins with the addresses that it is given, hears of the others from any server, and asks
/// first who answered last.
public actor SiteClient {
    /// For so long one server is waited for before the next is asked.
    private static let patience = Duration.seconds(3)
    /// For so long a feed may be silent: a server says something every 15 s.
    private static let silence = Duration.seconds(40)
    /// How often it is asked which servers there are.
    private static let interval = Duration.seconds(30)
    private static let serversMax = 64

    private let patience: Duration
    private let token: String?
    private let authority: String?
    private let pool = ConnectionPool()
    /// A token that was given for encrypted connections goes over no other.
    private let isEncrypted: Bool
    /// The one that is asked first first.
    private var urls: [String]
    private var looked: ContinuousClock.Instant?

    /// Nothing is opened yet.
    ///
    /// - Parameters:
    ///   - urls: where the site's servers are reached, `http://HOST:PORT` or `https://HOST:PORT`;
    ///     one is enough.
    ///   - token: of an app of the site.
    ///   - authority: a file in PEM, whose certificates are believed; nil for those that the host
    ///     knows.
    /// - Throws: `ClientError.badURL`.
    public init(_ urls: [String], token: String?, authority: String? = nil) throws {
        try self.init(urls, token: token, authority: authority, patience: Self.patience)
    }

    /// The same, with the time for which one server may be silent before the next is tried.
    public init(_ urls: [String], token: String?, authority: String? = nil, patience: Duration)
        throws
    {
        if let wrong = urls.first(where: { Endpoint(url: $0, token: nil) == nil }) {
            throw ClientError.badURL(wrong)
        }
        precondition(!urls.isEmpty, "a client has to begin somewhere")
        (self.urls, self.token, self.authority) = (urls, token, authority)
        self.patience = patience
        isEncrypted = urls.allSatisfy { $0.hasPrefix("https:") }
    }

    /// Has a server do something; where that one does not answer, or can not now, the next one.
    ///
    /// Whatever is written in one call has one name at all servers, so that it counts once: write
    /// once in a call, by `batch` where it is more.
    ///
    /// - Parameter limit: after so long it is given up; the last failure is thrown. A write may
    ///   have taken effect even so, which `write` reports.
    public func ask<Answer: Sendable>(
        within limit: Duration = .seconds(10),
        _ work: @Sendable (NodeClient) async throws -> Answer
    ) async throws -> Answer {
        try await run(
            WriteAttempts(), within: limit, judge: { Verdict($0) }, work)
    }

    /// Makes one write or batch with failover, and tells a refusal from an unknown outcome.
    ///
    /// - Parameter key: that of an `OutcomeUnknown`, or any other that may have been sent before.
    /// - Throws: `OutcomeUnknown` if the write may have taken effect. After any other error, it has
    ///   no effect.
    public func write(
        repeating key: String? = nil, within limit: Duration = .seconds(10),
        _ work: @Sendable (NodeClient) async throws -> WriteView
    ) async throws -> WriteView {
        let attempts: WriteAttempts = WriteAttempts(repeating: key)
        let isInDoubt: @Sendable (any Error) -> Bool = { error in
            attempts.mayHaveLanded && (error as? Problem)?.coversEarlierAttempts != true
        }
        do {
            return try await run(
                attempts, within: limit,
                judge: { $0 is Problem && isInDoubt($0) ? Verdict.later : Verdict($0) }, work)
        } catch {
            guard isInDoubt(error) || (attempts.isUndecided && Verdict(error) == .later) else {
                throw error
            }
            throw OutcomeUnknown(idempotencyKey: attempts.key, cause: error)
        }
    }

    private func run<Answer: Sendable>(
        _ attempts: WriteAttempts, within limit: Duration, judge: (any Error) -> Verdict,
        _ work: @Sendable (NodeClient) async throws -> Answer
    ) async throws -> Answer {
        let end = ContinuousClock.now + limit
        let name: String = attempts.key
        var pause = Duration.milliseconds(50)
        while true {
            var failure: any Error = ClientError.unreachable("no server was tried")
            var mayChange = false
            // An older release's refusal stands unless another server may yet accept the request.
            var outdated: Problem?
            var mayBeOverruled: Bool = false
            for url in urls where ContinuousClock.now < end {
                // Of what is left of the time, so that a host without power does not take it all.
                let patience = min(self.patience, (end - ContinuousClock.now) / 2)
                guard let client = client(url, patience, name: name, attempts: attempts) else {
                    continue
                }
                do {
                    let answer = try await work(client)
                    answered(url)
                    return answer
                } catch {
                    let verdict = judge(error)
                    if verdict == .final, let problem = error as? Problem, problem.mayBeOutdated {
                        outdated = problem
                        continue
                    }
                    if verdict == .later, error is Problem || attempts.mayHaveLanded {
                        mayBeOverruled = true
                    }
                    if verdict == .final {
                        if error is Problem { answered(url) }
                        throw error
                    }
                    mayChange = mayChange || verdict == .later
                    failure = error
                    passOver(url)
                }
            }
            if let outdated, !mayBeOverruled { throw outdated }
            guard mayChange, ContinuousClock.now + pause < end else { throw failure }
            try await Task.sleep(for: pause)
            pause = min(pause * 2, .seconds(1))
        }
    }

    /// Changes as they come, whatever becomes of a server: another goes on.
    ///
    /// What was told since the last checkpoint is told again then.
    ///
    /// - Parameter cursor: of a list or a checkpoint, or `now`; without one, all that is there
    ///   comes
    ///   first.
    public nonisolated func changes(since cursor: String? = nil, namespace: String? = nil)
        -> SiteFeed
    {
        SiteFeed(site: self, cursor: cursor, namespace: namespace)
    }

    /// What a failure says of other servers.
    enum Verdict {
        /// None would do it.
        case final
        /// Another may know what this one has not heard of yet: a token, a namespace.
        case elsewhere
        /// Another may do it, or this one later.
        case later

        init(_ error: any Error) {
            switch error {
            case ClientError.unreachable: self = .later
            case let problem as Problem:
                guard let code = ErrorCode(rawValue: problem.code) else {
                    self = problem.status >= 500 ? .later : .final
                    return
                }
                self =
                    switch code {
                    case .unauthorised, .unknownNamespace, .notGranted, .revoked, .cursorGone:
                        .elsewhere
                    default: code.entry.status >= 500 || code.entry.again == .same ? .later : .final
                    }
            default: self = .final
            }
        }
    }

    /// Probes and discovery allow for a slow link, but do not share a caller's hurry.
    private var backgroundPatience: Duration { max(patience, Self.patience) }

    /// Who is asked first for a feed.
    func first() -> (url: String, client: NodeClient)? {
        urls.lazy.compactMap { url in
            self.client(url, Self.silence, name: nil).map { (url, $0) }
        }.first
    }

    /// The same, with a probe that ends the feed soon after the server has stopped responding.
    func firstWithProbe() -> (url: String, client: NodeClient)? {
        guard var server = first(), let prober = client(server.url, backgroundPatience, name: nil)
        else { return nil }
        server.client.connection.probe = Exchange.Probe(interval: backgroundPatience) {
            do { _ = try await prober.connection.answer(Call(path: "/healthz")) } catch {
                return error is Problem
            }
            return true
        }
        return server
    }

    /// Asks a server last from now on.
    func passOver(_ url: String) {
        guard let place = urls.firstIndex(of: url) else { return }
        urls.append(urls.remove(at: place))
    }

    private func client(
        _ url: String, _ patience: Duration, name: String?, attempts: WriteAttempts? = nil
    ) -> NodeClient? {
        Endpoint(url: url, token: token, authority: authority).map {
            NodeClient($0, patience: patience, requestName: name, pool, attempts: attempts)
        }
    }

    /// Asks a server first from now on, and now and then which others there are.
    func answered(_ url: String) {
        if let place = urls.firstIndex(of: url) { urls.insert(urls.remove(at: place), at: 0) }
        if let looked, ContinuousClock.now < looked + Self.interval { return }
        looked = ContinuousClock.now
        guard let client = client(url, backgroundPatience, name: nil) else { return }
        Task {
            guard let found = try? await client.servers() else {
                // Whoever knows one server alone needs the others: the next answer asks again.
                return looked = nil
            }
            learn(found)
        }
    }

    private func learn(_ site: ServersView) {
        for url in site.servers.flatMap(\.urls)
        where !urls.contains(url) && urls.count < Self.serversMax {
            if !isEncrypted || url.hasPrefix("https:") { urls.append(url) }
        }
    }
}

/// The changes of a site, from whichever server tells them.
public struct SiteFeed: AsyncSequence, Sendable {
    let site: SiteClient
    let cursor: String?
    let namespace: String?

    /// Begins to follow.
    public func makeAsyncIterator() -> Iterator {
        Iterator(site: site, namespace: namespace, cursor: cursor)
    }

    /// A follower.
    public struct Iterator: AsyncIteratorProtocol {
        /// For so long other servers may still receive what this follower was told.
        private static let patience = Duration.seconds(10)

        private let site: SiteClient
        private let namespace: String?
        /// From where the next server goes on.
        private var cursor: String?
        private var server: (url: String, lines: FeedLines.Iterator)?
        private var refused: ContinuousClock.Instant?

        init(site: SiteClient, namespace: String?, cursor: String?) {
            (self.site, self.namespace, self.cursor) = (site, namespace, cursor)
        }

        /// The next change or checkpoint; never nil.
        ///
        /// - Throws: `Problem`; with the code `cursor_gone` no server can go on from there: list,
        ///   and follow from the list's cursor.
        public mutating func next(isolation: isolated (any Actor)?) async throws -> FeedLine? {
            while true {
                do {
                    if let line = try await line(isolation) {
                        refused = nil
                        if case .checkpoint(let place) = line {
                            cursor = place
                            // A feed can last for months, and servers come and go.
                            if let url = server?.url { await site.answered(url) }
                        }
                        return line
                    }
                } catch {
                    switch SiteClient.Verdict(error) {
                    case .final: throw error
                    case .later: break
                    case .elsewhere:
                        let first = refused ?? ContinuousClock.now
                        refused = first
                        guard ContinuousClock.now < first + Self.patience else { throw error }
                    }
                }
                if let url = server?.url { await site.passOver(url) }
                server = nil
                try await Task.sleep(for: .milliseconds(200))
            }
        }

        private mutating func line(_ isolation: isolated (any Actor)?) async throws -> FeedLine? {
            if server == nil, let (url, client) = await site.firstWithProbe() {
                // Last next time, unless it says something.
                await site.passOver(url)
                let lines = try await client.changes(since: cursor, namespace: namespace)
                var iterator = lines.makeAsyncIterator()
                guard let line = try await iterator.next(isolation: isolation) else { return nil }
                await site.answered(url)
                server = (url, iterator)
                return line
            }
            return try await server?.lines.next(isolation: isolation)
        }
    }
}
