// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

extension Channel {
    /// About how many written bytes the peer has not received yet. Read it on the event loop.
    var sendBacklog: Int {
        // The query fails only on a closed channel, which has no backlog.
        let inProcess = try? syncOptions?.getOption(.bufferedWritableBytes)
        return (inProcess ?? 0) + kernelBacklog
    }

    /// The kernel's buffer can hold minutes of a slow upload. It is visible only for TCP on Linux.
    private var kernelBacklog: Int {
        var backlog = 0
        #if os(Linux)
            // `TCP_INFO`, and the positions of three fields among its 32-bit words.
            let option = NIOBSDSocket.Option(rawValue: 11)
            let (segmentSize, unacknowledgedSegments, unsentBytes) = (4, 6, 36)
            guard let socket = self as? any SocketOptionProvider else { return 0 }
            let query: EventLoopFuture<SIMD64<UInt32>> = socket.unsafeGetSocketOption(
                level: .tcp, name: option)
            // On the event loop, the query has already completed.
            query.assumeIsolated().whenSuccess { info in
                let inFlight = Int(info[unacknowledgedSegments]) * Int(info[segmentSize])
                backlog = inFlight + Int(info[unsentBytes])
            }
        #endif
        return backlog
    }
}
