// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshLink
package import MeshTrust
package import NIOCore

/// What a connection tells its owner; called on the connection's event loop.
package struct LinkCallbacks: Sendable {
    /// The peer has proven who it is.
    package var established: @Sendable (LinkConnection, LinkMachine.Peer) -> Void
    /// The peer said something.
    package var message: @Sendable (LinkConnection, [UInt8]) -> Void
    /// The connection ended; the error is nil where it ended in good order.
    package var closed: @Sendable (LinkConnection, LinkError?, String) -> Void
    /// The peer has sent a root document that goes on where this node's ends.
    package var newRoot: @Sendable (RootDocument) -> Void
    /// A transfer advanced, whether or not a message was completed. At most twice a second.
    package var progress: @Sendable (LinkConnection) -> Void = { _ in }
    /// Whether an outgoing message has a file chunk, which yields on a multiplexed link.
    package var hasFileChunk: @Sendable ([UInt8]) -> Bool = { _ in false }

    /// Sets those without a default.
    package init(
        established: @escaping @Sendable (LinkConnection, LinkMachine.Peer) -> Void,
        message: @escaping @Sendable (LinkConnection, [UInt8]) -> Void,
        closed: @escaping @Sendable (LinkConnection, LinkError?, String) -> Void,
        newRoot: @escaping @Sendable (RootDocument) -> Void
    ) {
        self.established = established
        self.message = message
        self.closed = closed
        self.newRoot = newRoot
    }
}

/// One connection, to talk to from any thread.
package final class LinkConnection: Sendable {
    /// Limits of a connection that the peer can feel.
    package struct Limits: Sendable {
        /// How long each step of the handshake may take, plus an allowance for the round trip.
        package var handshake = TimeAmount.seconds(5)
        /// How long each frame of a root document may take after that.
        package var settling = TimeAmount.seconds(60)
        /// How many incoming connections may deliver a long root document at once.
        package var rootDownloads = 8
        /// How long bytes may wait for a peer that does not read.
        package var write = TimeAmount.seconds(30)
        /// Bytes that may wait for a peer.
        package var bytesWaiting = 16 << 20
        /// Bytes that may wait for all peers together, beyond which one may have no more than
        /// `bytesLeast`.
        package var bytesOfAll = 256 << 20
        /// See `bytesOfAll`.
        package var bytesLeast = 2 << 20

        /// The defaults.
        package init() {}
    }

    /// The number that the owner gave it.
    package let number: UInt64
    /// The other end, `host:port`; nil behind a proxy.
    package let remote: SocketAddress?
    /// The address that was dialled; nil if the peer dialled.
    package let dialled: Address?
    /// The round trip of the TCP handshake.
    package let roundTrip: Duration
    private let channel: any Channel

    init(number: UInt64, channel: any Channel, dialled: Address?, isProxied: Bool) {
        self.number = number
        self.channel = channel
        self.dialled = dialled
        remote = isProxied ? nil : channel.remoteAddress
        roundTrip = .nanoseconds(TCPStatus(of: channel).roundTrip.nanoseconds)
    }

    /// Sends messages: in order, or by priority on a multiplexed link.
    package func send(_ messages: [[UInt8]]) {
        channel.triggerUserOutboundEvent(LinkHandler.Outgoing.messages(messages), promise: nil)
    }

    /// Closes once what was sent has gone out, except bulk data beyond the send window.
    package func close() {
        channel.triggerUserOutboundEvent(LinkHandler.Outgoing.close, promise: nil)
    }

    /// Closes at once; what has not gone out yet never will.
    package func abort() {
        channel.triggerUserOutboundEvent(LinkHandler.Outgoing.abort, promise: nil)
    }
}
