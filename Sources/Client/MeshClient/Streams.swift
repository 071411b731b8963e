// SPDX-License-Identifier: Apache-2.0

public import MeshAPI
internal import NIOCore
internal import Synchronization

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// Applies backpressure: it stops reading from a connection while the consumer is behind.
final class ReadThrottle: Sendable {
    /// Reading pauses while more than this is buffered.
    private static let bytesMax = 1 << 20

    private struct State {
        var channel: (any Channel)?
        var buffered = 0
        var isOpen = true
    }

    private let state = Mutex(State())

    func begin(_ channel: any Channel) { state.withLock { $0.channel = channel } }

    var isOpen: Bool { state.withLock(\.isOpen) }

    /// Call this on the channel's event loop.
    func didReceive(_ count: Int) {
        state.withLock { $0.buffered += count }
        update()
    }

    func didConsume(_ count: Int) {
        let paused = state.withLock { state in
            state.buffered -= count
            return state.isOpen ? nil : state.channel
        }
        paused?.eventLoop.execute { self.update() }
    }

    private func update() {
        let (channel, isOpen) = state.withLock { state in
            let isOpen = state.buffered <= Self.bytesMax
            defer { state.isOpen = isOpen }
            return (isOpen == state.isOpen ? nil : state.channel, isOpen)
        }
        channel?.setOption(.autoRead, value: isOpen).whenFailure { _ in }
    }
}

/// The head and the body pieces of a streamed response.
struct ResponseParts: AsyncSequence, Sendable {
    let stream: AsyncThrowingStream<HTTPConnection.Part, any Error>
    let throttle: ReadThrottle
    /// A part that was already taken from the stream.
    var first: HTTPConnection.Part?

    func makeAsyncIterator() -> Iterator {
        Iterator(parts: stream.makeAsyncIterator(), throttle: throttle, first: first)
    }

    struct Iterator: AsyncIteratorProtocol {
        var parts: AsyncThrowingStream<HTTPConnection.Part, any Error>.Iterator
        let throttle: ReadThrottle
        var first: HTTPConnection.Part?

        mutating func next(isolation: isolated (any Actor)?) async throws -> HTTPConnection.Part? {
            // Avoid `take()`, which Swift 6.3 miscompiles here. An app's own modules are built
            // without the workaround flag in our Package.swift.
            if let part = first {
                first = nil
                return part
            }
            guard let part = try await parts.next(isolation: isolation) else {
                // A stream that ends by cancellation must not look complete.
                try Task.checkCancellation()
                return nil
            }
            if case .bytes(let bytes) = part { throttle.didConsume(bytes.count) }
            return part
        }
    }
}

/// The lines of a streamed response.
public struct ResponseLines: AsyncSequence, Sendable {
    let parts: ResponseParts

    /// Starts reading the response.
    public func makeAsyncIterator() -> Iterator { Iterator(parts: parts.makeAsyncIterator()) }

    /// Reads the lines.
    public struct Iterator: AsyncIteratorProtocol {
        var parts: ResponseParts.Iterator
        /// Complete lines that have not been returned yet.
        private var lines: ArraySlice<ArraySlice<UInt8>> = []
        private var rest: [UInt8] = []
        private var failure: Int?

        init(parts: ResponseParts.Iterator) { self.parts = parts }

        /// Returns the next line without its line feed, or nil after the last.
        public mutating func next(isolation: isolated (any Actor)?) async throws -> [UInt8]? {
            while true {
                if let line = lines.popFirst() { return Array(line) }
                switch try await parts.next(isolation: isolation) {
                case .head(let head): failure = head.status >= 400 ? head.status : nil
                case .bytes(let bytes): try take(bytes)
                case nil:
                    if let failure {
                        throw APIResponse(status: failure, headers: [], body: rest).problem
                    }
                    defer { rest = [] }
                    return rest.isEmpty ? nil : rest
                }
            }
        }

        private mutating func take(_ bytes: [UInt8]) throws {
            rest += bytes
            guard rest.count <= HTTPConnection.lineBytesMax else {
                throw ClientError.unexpected("a line of the response exceeds the length limit")
            }
            guard failure == nil, bytes.contains(10) else { return }
            let all = rest.split(separator: 10, omittingEmptySubsequences: false)
            lines = all.dropLast()
            rest = Array(all.last ?? [])
        }
    }
}

/// The changes and checkpoints of one server's feed.
public struct FeedLines: AsyncSequence, Sendable {
    let lines: ResponseLines

    /// Starts reading the feed.
    public func makeAsyncIterator() -> Iterator { Iterator(lines: lines.makeAsyncIterator()) }

    /// Reads the feed.
    public struct Iterator: AsyncIteratorProtocol {
        var lines: ResponseLines.Iterator

        /// The next change or checkpoint; nil once the connection has ended.
        public mutating func next(isolation: isolated (any Actor)?) async throws -> FeedLine? {
            while let line = try await lines.next(isolation: isolation) {
                // An empty line is a heartbeat.
                if !line.isEmpty { return try MeshJSON.decode(FeedLine.self, from: Data(line)) }
            }
            return nil
        }
    }
}
