// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// The range of each log that was pushed to a peer during the current anti-entropy round. The
/// peer's frontiers may not include it yet, and sending a large commit twice costs minutes on a
/// slow link.
struct PushedRuns {
    private static let logsMax = 256

    private var runs: [LogName: Range<UInt64>] = [:]

    mutating func add(_ message: CommitsMessage) {
        if let run = runs[message.log] {
            guard run.upperBound == message.after else { return }
            runs[message.log] = run.lowerBound..<message.through
        } else if runs.count < Self.logsMax {
            runs[message.log] = message.after..<message.through
        }
    }

    /// The request without what is already on its way.
    func trim(_ request: StreamRequest) -> StreamRequest {
        guard case .tail(let scope, let author, let after) = request,
            let run = runs[LogName(scope: scope, author: author)], run.contains(after)
        else { return request }
        return .tail(scope, author, after: run.upperBound)
    }
}
