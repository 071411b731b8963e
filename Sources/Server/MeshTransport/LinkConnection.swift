// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshLink
package import MeshTrust
package import NIOCore

/// The events of a connection. They are called on its event loop.
package struct LinkCallbacks: Sendable {
    /// The handshake has authenticated the peer.
    package var established: @Sendable (LinkConnection, LinkMachine.Peer) -> Void
    package var message: @Sendable (LinkConnection, [UInt8]) -> Void
    /// The connection has closed, with a protocol error if there was one, and a readable reason.
    package var closed: @Sendable (LinkConnection, LinkError?, String) -> Void
    /// The peer has sent a successor of this node's root document, the mesh's trust anchor.
    package var newRoot: @Sendable (RootDocument) -> Void
    /// A transfer advanced, whether or not a message was completed. At most twice a second.
    package var progress: @Sendable (LinkConnection) -> Void = { _ in }
    /// Whether an outgoing message carries a file chunk, and so has a lower priority between sites.
    package var hasFileChunk: @Sendable ([UInt8]) -> Bool = { _ in false }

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

/// A thread-safe handle for one connection to a peer.
package final class LinkConnection: Sendable {
    /// The timeouts and memory limits that are enforced on a peer.
    package struct Limits: Sendable {
        /// How long each step of the handshake may take, plus an allowance for the round trip.
        package var handshake = TimeAmount.seconds(5)
        /// How long each frame of a root document may take after that.
        package var rootFrame = TimeAmount.seconds(60)
        /// How many incoming connections may deliver a long root document at once.
        package var rootDownloads = 8
        /// How long bytes may wait for a peer that does not read.
        package var write = TimeAmount.seconds(30)
        /// The maximum number of bytes queued for one peer.
        package var bytesWaiting = 16 << 20
        /// When the queues of all peers exceed this, each is limited to `bytesUnderPressure`.
        package var totalBytesMax = 256 << 20
        package var bytesUnderPressure = 2 << 20

        package init() {}
    }

    /// Identifies the connection within its `LinkPort`.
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

    /// Closes immediately, and discards unsent data.
    package func abort() {
        channel.triggerUserOutboundEvent(LinkHandler.Outgoing.abort, promise: nil)
    }
}
