// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Holds the part of a streamed body that has arrived and has not been read. It is confined to the
/// connection's event loop.
final class BodyBuffer {
    /// What one streamed request is charged: this buffer, and the pieces that its handler holds.
    static let memoryCharge: Int = 1 << 20
    private static let capacity: Int = 256 << 10

    /// Whether the client sends nothing until it gets `100 Continue`.
    private(set) var awaitsContinue: Bool
    private let limit: Int
    private var received: Int = 0
    private var bytes: [UInt8] = []
    private var ending: Result<Void, HTTPFailure>?
    private var reader: EventLoopPromise<[UInt8]>?
    private var onRead: ((_ needsContinue: Bool) -> Void)?

    /// - Parameter onRead: called after each read by the handler, until the body has ended.
    init(limit: Int, awaitsContinue: Bool, onRead: @escaping (_ needsContinue: Bool) -> Void) {
        self.limit = limit
        self.awaitsContinue = awaitsContinue
        self.onRead = onRead
    }

    var isFull: Bool { bytes.count >= Self.capacity }

    /// Returns the function with which the handler reads. It may be called on any thread.
    func source(on loop: any EventLoop) -> BodyReader.Source {
        let bound = NIOLoopBound(self, eventLoop: loop)
        return {
            let promise = loop.makePromise(of: [UInt8].self)
            loop.execute { bound.value.read(into: promise) }
            return try await promise.futureResult.get()
        }
    }

    func append(_ buffer: ByteBuffer) throws(HTTPFailure) {
        received += buffer.readableBytes
        guard received <= limit else { throw .bodyTooLarge(bytes: nil, limit: limit) }
        buffer.withUnsafeReadableBytes { bytes.append(contentsOf: $0) }
        deliver()
    }

    /// Completes or fails the body. Later calls are ignored.
    func end(_ result: Result<Void, HTTPFailure>) {
        guard ending == nil else { return }
        ending = result
        onRead = nil
        deliver()
    }

    private func read(into promise: EventLoopPromise<[UInt8]>) {
        precondition(reader == nil, "a body has one reader")
        reader = promise
        deliver()
        let needsContinue: Bool = exchange(&awaitsContinue, with: false)
        if let notify = onRead { notify(needsContinue) }
    }

    private func deliver() {
        guard let promise = reader, !bytes.isEmpty || ending != nil else { return }
        reader = nil
        let piece: [UInt8] = exchange(&bytes, with: [])
        if case .failure(let failure) = ending { return promise.fail(failure) }
        promise.succeed(piece)
    }
}
