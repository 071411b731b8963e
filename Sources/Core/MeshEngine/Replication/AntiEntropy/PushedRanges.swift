// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// The range of each log that was pushed to a peer during the current anti-entropy round. The
/// peer's frontiers may not include it yet, and sending a large commit twice costs minutes on a
/// slow link.
struct PushedRanges {
    private static let logsMax = 256

    private var ranges: [LogName: Range<UInt64>] = [:]

    mutating func add(_ message: CommitsMessage) {
        if let range = ranges[message.log] {
            guard range.upperBound == message.after else { return }
            ranges[message.log] = range.lowerBound..<message.through
        } else if ranges.count < Self.logsMax {
            ranges[message.log] = message.after..<message.through
        }
    }

    /// The request without what is already on its way.
    func trim(_ request: StreamRequest) -> StreamRequest {
        guard case .tail(let scope, let author, let after) = request,
            let range = ranges[LogName(scope: scope, author: author)], range.contains(after)
        else { return request }
        return .tail(scope, author, after: range.upperBound)
    }
}
