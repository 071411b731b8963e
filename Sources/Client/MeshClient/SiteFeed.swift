// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

/// The change feed of a site, with failover between its servers.
public struct SiteFeed: AsyncSequence, Sendable {
    let site: SiteClient
    let cursor: String?
    /// Requests the feed from a server, after a cursor.
    let open: @Sendable (NodeClient, String?) async throws -> FeedLines

    /// Starts reading the feed.
    public func makeAsyncIterator() -> Iterator {
        Iterator(self)
    }

    /// Reads the feed.
    public struct Iterator: AsyncIteratorProtocol {
        /// How long to retry refusals, because other servers may not have reached the cursor yet.
        private static let refusalTimeout = Duration.seconds(10)

        private let feed: SiteFeed
        private var site: SiteClient { feed.site }
        /// The last checkpoint, from which the next server resumes.
        private var cursor: String?
        private var server: (url: String, lines: FeedLines.Iterator)?
        private var lastTried: String?
        private var firstRefusal: ContinuousClock.Instant?
        private var lastToken: String?
        /// The number of times that a server has refused the token since the last line.
        private var tokenRefusals: Int = 0

        init(_ feed: SiteFeed) {
            self.feed = feed
            cursor = feed.cursor
        }

        /// Returns the next change or checkpoint, and never nil.
        ///
        /// - Throws: a `Problem`. After `cursor_gone`, no server can resume the feed: list the
        ///   records again and continue from the list's cursor.
        public mutating func next(isolation: isolated (any Actor)?) async throws -> FeedLine? {
            while true {
                do {
                    if let line = try await line(isolation) {
                        firstRefusal = nil
                        tokenRefusals = 0
                        if case .checkpoint(let checkpoint) = line {
                            cursor = checkpoint
                            // A feed can last for months, so keep the list of servers fresh.
                            if let url = server?.url { await site.promote(url) }
                        }
                        return line
                    }
                } catch {
                    switch RetryAdvice(error) {
                    case .final: throw error
                    case .later: break
                    case .elsewhere:
                        if error.isUnauthorised { tokenRefusals += 1 }
                        if let lastTried { await site.discover(at: lastTried) }
                        let first = firstRefusal ?? ContinuousClock.now
                        firstRefusal = first
                        guard ContinuousClock.now < first + Self.refusalTimeout else { throw error }
                    }
                }
                if let url = server?.url { await site.demote(url) }
                server = nil
                try await Task.sleep(for: .milliseconds(200))
            }
        }

        private mutating func line(_ isolation: isolated (any Actor)?) async throws -> FeedLine? {
            // Only the first refusal renews the token, so a wrong one causes no loop.
            if server == nil {
                try await site.renewToken(replacing: tokenRefusals == 1 ? lastToken : nil)
            }
            if server == nil, let (url, client) = await site.preferredWithProbe() {
                // Rank the server last in case the request fails. Its first line ranks it first
                // again.
                await site.demote(url)
                lastTried = url
                if tokenRefusals == 0 { lastToken = client.connection.endpoint.token }
                let lines = try await feed.open(client, cursor)
                var iterator = lines.makeAsyncIterator()
                guard let line = try await iterator.next(isolation: isolation) else { return nil }
                await site.promote(url)
                server = (url, iterator)
                return line
            }
            return try await server?.lines.next(isolation: isolation)
        }
    }
}
