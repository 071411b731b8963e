// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshHealth
internal import Synchronization

/// Logs and counts the forged or corrupt data that the engine and the content queue reject.
final class RejectionMonitor: Sendable {
    private let state: Mutex<RejectionTable> = Mutex(RejectionTable())
    private let logger: Logger
    private let clock: any NodeClock

    init(logger: Logger, clock: any NodeClock) {
        self.logger = logger
        self.clock = clock
    }

    var table: RejectionTable { state.withLock { $0 } }

    func record(_ cause: String, from sender: String, isFault: Bool = true) {
        let count: Int? = state.withLock {
            $0.add(cause, from: sender, isFault: isFault, now: clock.now)
        }
        guard let count else { return }
        logger.log(
            .dataRejected, "Rejected data from \(sender): \(cause)", metadata: ["count": "\(count)"]
        )
    }
}
