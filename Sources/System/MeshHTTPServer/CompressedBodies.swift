// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import Synchronization

/// The compressed forms of one body, for a response that is sent to many clients.
package final class CompressedBodies: Sendable {
    private let bodies = Mutex<[ContentCoding: ByteBuffer]>([:])

    /// Nothing is compressed until a client accepts it.
    package init() {}

    subscript(coding: ContentCoding) -> ByteBuffer? { bodies.withLock { $0[coding] } }

    func store(_ body: ByteBuffer, in coding: ContentCoding) {
        bodies.withLock { $0[coding] = body }
    }
}
