// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshBridgeCore
import Testing

@Suite struct StatusWatchTests {
    @Test(arguments: [0, UInt64.max - 1])
    func `a process is live for a minute after each report, whatever its clock`(clock: UInt64) {
        var watch = StatusWatch()
        var status = ConnectorStatus(bridge: "a", connector: "b", direction: .sink, type: "nats")
        func isLive(at seconds: Int) -> Bool {
            watch.live(among: [status], now: .seconds(seconds)) == [status]
        }
        status.state = .running
        status.updatedMs = clock
        #expect([0, 59, 60, 500].map(isLive) == [true, true, false, false])
        status.updatedMs += 1
        #expect([501, 560, 561].map(isLive) == [true, true, false])
        status.state = .stopped
        #expect(!isLive(at: 562))
    }
}
