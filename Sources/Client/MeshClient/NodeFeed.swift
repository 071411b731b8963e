// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

extension NodeClient {
    /// Reads the change feed in pages, each with the progress to store once it is processed.
    ///
    /// The server sends no faster than the pages are consumed.
    public func feed(_ request: FeedRequest) async throws -> FeedPages {
        let body = Array(try JSONEncoder().encode(request))
        let call = APICall("POST", "/v1/changes", json: body, accept: "application/x-ndjson")
        return FeedPages(lines: ResponseLines(parts: try await connection.parts(call)))
    }

    /// Measures what `feed` would send before it has caught up.
    public func backlog(_ request: FeedRequest) async throws -> FeedBacklog {
        let body = Array(try JSONEncoder().encode(request))
        let call = APICall("POST", "/v1/changes/backlog", json: body, accept: "application/json")
        return try await send(call)
    }
}

/// The pages of the change feed. The sequence ends with the connection.
public struct FeedPages: AsyncSequence, Sendable {
    let lines: ResponseLines

    /// Starts reading. Call this once.
    public func makeAsyncIterator() -> Iterator { Iterator(lines: lines.makeAsyncIterator()) }

    /// Reads the pages.
    public struct Iterator: AsyncIteratorProtocol {
        var lines: ResponseLines.Iterator

        /// Returns the next page, or nil after the last.
        public mutating func next(isolation: isolated (any Actor)?) async throws -> FeedPage? {
            guard let line = try await lines.next(isolation: isolation) else { return nil }
            return try MeshJSON.decode(FeedPage.self, from: Data(line))
        }
    }
}
