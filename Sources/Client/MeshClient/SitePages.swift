// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

extension SiteClient {
    /// Reads the paged feed from the preferred server until the connection ends, which is an error.
    /// The next call then uses another server.
    package nonisolated func follow(
        _ request: FeedRequest, each: (FeedPage) async throws -> Void
    ) async throws -> Never {
        guard let (url, client) = await preferred() else {
            throw ClientError.unreachable("no server is known")
        }
        do {
            for try await page in try await client.feed(request) { try await each(page) }
            throw ClientError.unreachable("the server ended the feed")
        } catch {
            if !Task.isCancelled { await demote(url) }
            throw error
        }
    }
}

extension NodeClient {
    /// Calls `each` with every page of the records whose keys have a prefix.
    package func forEachPage(
        of namespace: String, prefix: String, site: String? = nil,
        each: ([RecordView]) async throws -> Void
    ) async throws {
        var after: String?
        repeat {
            let page = try await list(namespace, prefix: prefix, after: after, site: site)
            try await each(page.records)
            after = page.next
        } while after != nil
    }
}
