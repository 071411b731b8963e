// SPDX-License-Identifier: Apache-2.0

/// Decides when a stream may restart for another source. A restart rereads the retained WAL, so a
/// source that keeps failing could otherwise leave the others no time for new changes.
package struct StreamProgress: Sendable {
    /// The server has sent all transactions from the stream's start up to here.
    package private(set) var position: LSN
    /// From this LSN on, the stream repeats nothing that a source has read before.
    private let rereadEnd: LSN
    private let walEnd: LSN
    private var rereadTime: Duration?

    /// Takes the positions of the oldest and the newest source, and the present end of the WAL.
    package init(start: LSN, newest: LSN, walEnd: LSN) {
        position = start
        rereadEnd = min(newest &+ 1, walEnd)
        self.walEnd = walEnd
    }

    package mutating func reach(_ end: LSN, age: Duration) {
        position = max(position, end)
        if rereadTime == nil, position >= rereadEnd { rereadTime = age }
    }

    /// New changes get at least a second, and a backlog as much time as the rereading took.
    package func mayRestart(age: Duration) -> Bool {
        guard let rereadTime, age > rereadTime + .seconds(1) else { return false }
        return position >= walEnd || age > rereadTime * 2
    }
}
