// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import NIOCore

/// The kernel's view of a connection. All values are zero where it is unavailable.
struct TCPStatus {
    /// Linux's `struct tcp_info` as 32-bit words. Glibc's copy ends before `tcpi_notsent_bytes`.
    private let words: SIMD64<UInt32>

    /// Must be called on the channel's event loop, where the query completes immediately.
    init(of channel: any Channel) {
        var words = SIMD64<UInt32>()
        if let socket = channel as? any SocketOptionProvider {
            let query: EventLoopFuture<SIMD64<UInt32>> = socket.unsafeGetSocketOption(
                level: .tcp, name: NIOBSDSocket.Option(rawValue: TCP_INFO))
            query.assumeIsolated().whenSuccess { words = $0 }
        }
        self.words = words
    }

    private var segmentSize: Int { Int(words[4]) }
    private var roundTripMicroseconds: Int { Int(words[17]) }
    private var congestionWindow: Int { Int(words[20]) }
    private var unsentBytes: Int { Int(words[36]) }

    var roundTrip: TimeAmount { .microseconds(Int64(roundTripMicroseconds)) }

    /// The bytes that may be written before more than 100 ms of data, or 4 KiB, waits unsent.
    ///
    /// `TCP_NOTSENT_LOWAT` is too coarse: Linux checks it once per buffer of up to 64 KiB.
    var writableBytes: Int {
        let bytesPer100ms =
            congestionWindow * segmentSize / max(roundTripMicroseconds / 1000, 1) * 100
        return min(max(bytesPer100ms, 4 << 10), 1 << 20) - unsentBytes
    }
}
