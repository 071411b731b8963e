// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshBasics
internal import MeshStore

/// One consumer's open change feed: it checks the token before each page, and waits for changes.
package struct FeedConnection: Sendable {
    var feed: PagedFeed
    let access: Access
    let tokens: SiteTokens
    /// This is nil if the feed ends once it has caught up.
    let subscription: ChangeSubscription?
    let clock: any NodeClock
    let opened: Duration

    package var follows: Bool { subscription != nil }

    /// Reads the database.
    mutating func nextPage() throws -> PagedFeed.Page {
        if case .token(let token) = access, try !tokens.isValid(token) {
            throw MeshError(.unauthorised, "the token has expired or was revoked")
        }
        return try feed.nextPage(at: clock.uptime - opened)
    }

    /// Call this between pages, even empty ones. It lets other tasks use the thread, holds back a
    /// guest that has read too much, and throws once the client has gone.
    package func pause() async throws {
        await Task.yield()
        await ReadMeter.current.get()?.pace()
        try Task.checkCancellation()
    }

    /// Waits for a change or a heartbeat. Call this only after a page that has caught up.
    ///
    /// - Returns: False if the feed has ended, the task is cancelled or the node stops.
    package mutating func wait() async -> Bool {
        var wakeups = subscription?.wakeups.makeAsyncIterator()
        guard let subscription, await wakeups?.next() != nil else { return false }
        await ReadMeter.current.get()?.pace()
        feed.skip(through: subscription.takeUnreadStart())
        return true
    }
}
