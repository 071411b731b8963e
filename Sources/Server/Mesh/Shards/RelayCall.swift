// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshLink

/// One end of a call between central servers: messages in both directions, with flow control.
///
/// One task may send while another receives. Releasing the call closes it.
package final class RelayCall: Sendable {
    /// Fits the largest request body of the API.
    static let messageBytesMax = 32 << 20

    /// Passes the peer's frames to a call.
    struct Inlet: Sendable {
        fileprivate let parts:
            AsyncThrowingStream<(bytes: [UInt8], isLast: Bool), any Error>.Continuation
        fileprivate let credits: AsyncStream<Void>.Continuation

        /// - Returns: false if the peer has exceeded its window.
        func deliver(_ bytes: [UInt8], isLast: Bool) -> Bool {
            if case .dropped = parts.yield((bytes, isLast)) { false } else { true }
        }

        func credit() { credits.yield() }

        /// - Parameter failure: empty for an orderly end.
        func finish(_ failure: String) {
            parts.finish(throwing: failure.isEmpty ? nil : RelayFailure(failure))
            credits.finish()
        }
    }

    let inlet: Inlet
    private let parts: AsyncThrowingStream<(bytes: [UInt8], isLast: Bool), any Error>
    private let credits: AsyncStream<Void>
    private let transmit: @Sendable (RelayFrame.Body) -> Void

    init(transmit: @escaping @Sendable (RelayFrame.Body) -> Void) {
        let parts = AsyncThrowingStream.makeStream(
            of: (bytes: [UInt8], isLast: Bool).self,
            bufferingPolicy: .bufferingOldest(RelayFrame.window))
        let credits = AsyncStream.makeStream(
            of: Void.self, bufferingPolicy: .bufferingOldest(RelayFrame.window))
        (self.parts, self.credits, self.transmit) = (parts.stream, credits.stream, transmit)
        inlet = Inlet(parts: parts.continuation, credits: credits.continuation)
        for _ in 0..<RelayFrame.window { inlet.credit() }
    }

    deinit { transmit(.close(failure: "")) }

    /// Sends a message, no faster than the peer receives it.
    package func send(_ message: [UInt8]) async throws {
        var (rest, credits) = (message[...], credits.makeAsyncIterator())
        repeat {
            guard await credits.next() != nil else {
                // This throws the peer's reason, if it gave one.
                for try await _ in parts {}
                throw RelayFailure("the call has ended")
            }
            let part = Array(rest.prefix(RelayFrame.dataBytesMax))
            rest = rest.dropFirst(part.count)
            transmit(.data(part, isLast: rest.isEmpty))
        } while !rest.isEmpty
    }

    /// The next message; nil once the peer has ended the call in good order.
    package func receive() async throws -> [UInt8]? {
        var message: [UInt8] = []
        for try await (bytes, isLast) in parts {
            transmit(.credit)
            message += bytes
            guard message.count <= Self.messageBytesMax else {
                throw RelayFailure("a message is longer than \(Self.messageBytesMax) bytes")
            }
            if isLast { return message }
        }
        try Task.checkCancellation()
        guard message.isEmpty else { throw RelayFailure("the call ended within a message") }
        return nil
    }

    /// Returns the next message, and throws if the call ends first.
    package func expect() async throws -> [UInt8] {
        guard let message = try await receive() else { throw RelayFailure("the call has ended") }
        return message
    }

    func close(failure: String) { transmit(.close(failure: String(failure.prefix(1000)))) }
}

package struct RelayFailure: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }

    /// The reason in any error, for an operator.
    package init(_ error: any Error) { description = (error as? Problem)?.detail ?? "\(error)" }
}
