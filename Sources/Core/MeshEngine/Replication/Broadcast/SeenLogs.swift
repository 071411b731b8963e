// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The highest sequence number of each log that this server has written or received.
struct SeenLogs {
    private var heads: [LogName: UInt64] = [:]
    private let limit: Int

    init(limit: Int) { self.limit = limit }

    func has(_ log: LogName, through: UInt64) -> Bool { (heads[log] ?? 0) >= through }

    /// Returns 0 for a log that is unknown or was evicted.
    func frontier(of log: LogName) -> UInt64 { heads[log] ?? 0 }

    /// - Returns: false if the table was full and had to be cleared. That costs at most a needless
    ///   anti-entropy round.
    mutating func record(_ log: LogName, through: UInt64) -> Bool {
        let isFull = heads[log] == nil && heads.count >= limit
        if isFull { heads = [:] }
        heads[log] = max(heads[log] ?? 0, through)
        return !isFull
    }
}
