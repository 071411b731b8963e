// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A request body that its handler reads as it arrives, from one task at a time.
///
/// The client is held back while the handler does not read. The first read sends `100 Continue`
/// to a client that waits for it. A read throws if the body cannot be completed, so reaching the
/// end proves that nothing is missing.
package final class BodyReader: Sendable {
    /// Waits for some bytes, and returns none at the end of the body.
    package typealias Source = @Sendable () async throws -> [UInt8]

    /// The announced length; nil if the body is chunked.
    package let length: Int?
    /// Nil once the body has ended.
    private let source: Mutex<Source?>
    private let unread: Mutex<ArraySlice<UInt8>>

    init(length: Int?, source: @escaping Source) {
        self.length = length
        self.source = Mutex(source)
        unread = Mutex([])
    }

    init(_ bytes: [UInt8]) {
        length = bytes.count
        source = Mutex(nil)
        unread = Mutex(bytes[...])
    }

    /// Returns exactly `count` bytes, fewer for the last piece, and then nil.
    package func read(upTo count: Int) async throws -> [UInt8]? {
        var piece: [UInt8] = []
        while piece.count < count, let more = try await readAvailable() {
            let wanted: Int = count - piece.count
            piece += more.prefix(wanted)
            unread.withLock { $0 = more.dropFirst(wanted) }
        }
        return piece.isEmpty ? nil : piece
    }

    /// Returns as soon as any bytes have arrived; nil at the end.
    package func readAvailable() async throws -> ArraySlice<UInt8>? {
        let rest: ArraySlice<UInt8> = unread.withLock { exchange(&$0, with: []) }
        guard rest.isEmpty else { return rest }
        guard let next = source.withLock({ $0 }) else { return nil }
        let bytes: [UInt8] = try await next()
        guard bytes.isEmpty else { return bytes[...] }
        source.withLock { $0 = nil }
        return nil
    }
}
