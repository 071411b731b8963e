// SPDX-License-Identifier: Apache-2.0

public import MeshAPI
internal import NIOCore
internal import Synchronization

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// Keeps a server from sending more than its reader takes.
final class Flow: Sendable {
    /// So much may wait for the reader before no more is read from the connection.
    private static let bytesMax = 1 << 20

    private struct State {
        var channel: (any Channel)?
        var waiting = 0
        var isOpen = true
    }

    private let state = Mutex(State())

    /// Holds a connection back from now on.
    func begin(_ channel: any Channel) { state.withLock { $0.channel = channel } }

    /// Whether more is read from the connection.
    var isOpen: Bool { state.withLock(\.isOpen) }

    /// Notes bytes that have come; on the channel's event loop.
    func came(_ count: Int) {
        state.withLock { $0.waiting += count }
        update()
    }

    /// Notes bytes that the reader has taken.
    func took(_ count: Int) {
        let held = state.withLock { state in
            state.waiting -= count
            return state.isOpen ? nil : state.channel
        }
        held?.eventLoop.execute { self.update() }
    }

    private func update() {
        let (channel, isOpen) = state.withLock { state in
            let isOpen = state.waiting <= Self.bytesMax
            defer { state.isOpen = isOpen }
            return (isOpen == state.isOpen ? nil : state.channel, isOpen)
        }
        channel?.setOption(.autoRead, value: isOpen).whenFailure { _ in }
    }
}

/// The parts of an answer as they come.
struct AnswerParts: AsyncSequence, Sendable {
    let stream: AsyncThrowingStream<HTTPConnection.Part, any Error>
    let flow: Flow
    /// A part that was already taken from the stream.
    var first: HTTPConnection.Part?

    func makeAsyncIterator() -> Iterator {
        Iterator(parts: stream.makeAsyncIterator(), flow: flow, first: first)
    }

    struct Iterator: AsyncIteratorProtocol {
        var parts: AsyncThrowingStream<HTTPConnection.Part, any Error>.Iterator
        let flow: Flow
        var first: HTTPConnection.Part?

        mutating func next(
            isolation: isolated (any Actor)?
        ) async throws -> HTTPConnection.Part? {
            // Swift 6.3 miscompiles `take()` here, and apps lack the workaround of Package.swift.
            if let part = first {
                first = nil
                return part
            }
            guard let part = try await parts.next(isolation: isolation) else {
                // What ends because nobody wants it any more is not whole.
                try Task.checkCancellation()
                return nil
            }
            if case .bytes(let bytes) = part { flow.took(bytes.count) }
            return part
        }
    }
}

/// The lines of an answer as they come.
public struct AnswerLines: AsyncSequence, Sendable {
    let parts: AnswerParts

    /// Begins to read.
    public func makeAsyncIterator() -> Iterator { Iterator(parts: parts.makeAsyncIterator()) }

    /// A reader.
    public struct Iterator: AsyncIteratorProtocol {
        var parts: AnswerParts.Iterator
        /// Whole lines that were not asked for yet.
        private var lines: ArraySlice<ArraySlice<UInt8>> = []
        private var rest: [UInt8] = []
        private var failure: Int?

        init(parts: AnswerParts.Iterator) { self.parts = parts }

        /// The next line, without its end; nil after the last.
        public mutating func next(isolation: isolated (any Actor)?) async throws -> [UInt8]? {
            while true {
                if let line = lines.popFirst() { return Array(line) }
                switch try await parts.next(isolation: isolation) {
                case .head(let status, _): failure = status >= 400 ? status : nil
                case .bytes(let bytes): try take(bytes)
                case nil:
                    if let failure {
                        throw Answer(status: failure, headers: [], body: rest).problem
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

/// Changes and checkpoints as a server tells them.
public struct FeedLines: AsyncSequence, Sendable {
    let lines: AnswerLines

    /// Begins to follow.
    public func makeAsyncIterator() -> Iterator { Iterator(lines: lines.makeAsyncIterator()) }

    /// A follower.
    public struct Iterator: AsyncIteratorProtocol {
        var lines: AnswerLines.Iterator

        /// The next change or checkpoint; nil once the connection has ended.
        public mutating func next(isolation: isolated (any Actor)?) async throws -> FeedLine? {
            while let line = try await lines.next(isolation: isolation) {
                // An empty one says that the server is there.
                if !line.isEmpty { return try MeshJSON.decode(FeedLine.self, from: Data(line)) }
            }
            return nil
        }
    }
}
