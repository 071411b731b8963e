// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshContent

/// The servers of a site switch to a new release of content together. Here one server has version 4
/// ready, and decides from its neighbours' statuses: their active version, target and phase.
@Suite struct `A server that has downloaded a release` {
    /// For example, `status(2, 4, .fetching)` serves version 2 and is downloading version 4.
    private func status(
        _ active: UInt64, _ target: UInt64, _ phase: ChannelProgress.Phase
    ) -> ChannelProgress {
        ChannelProgress(
            channel: "menu", active: ReleaseNumber(epoch: 1, version: active),
            target: ReleaseNumber(epoch: 1, version: target), phase: phase, storedBytes: 1,
            totalBytes: 2, reason: phase == .failed ? "no room" : "")
    }

    /// Whether the server activates version 4 after having it for the duration `ready`. A nil
    /// neighbour has reported no status. The server waits up to 60 seconds for a neighbour that is
    /// downloading version 4, and 10 seconds for one whose status does not mention it.
    private func isDue(
        _ neighbours: [ChannelProgress?], ready: Duration = .seconds(1), at time: String = "",
        clock: String = "2026-11-24T10:00"
    ) -> Bool {
        let release = Release(
            channel: "menu", number: ReleaseNumber(epoch: 1, version: 4), audience: .all,
            manifest: .zero, manifestBytes: 1, totalBytes: 1, files: 1, created: 1, activateAt: time
        )
        return Activation.isDue(
            release, readyFor: ready, timeout: .seconds(60), localTime: clock,
            neighbours: neighbours)
    }

    @Test func `activates it once its neighbours are ready or the wait times out`() {
        #expect(isDue([]))
        #expect(!isDue([status(2, 4, .fetching)]))
        #expect(!isDue([nil]))
        #expect(isDue([status(2, 4, .ready), status(4, 4, .active), status(2, 4, .failed)]))
        #expect(isDue([status(2, 4, .fetching), nil], ready: .seconds(60)))
    }

    @Test func `waits only briefly for a neighbour that does not report the release`() {
        #expect(!isDue([status(2, 2, .active)], ready: .seconds(9)))
        #expect(isDue([status(2, 2, .active), nil], ready: .seconds(10)))
        #expect(!isDue([status(2, 4, .fetching), nil], ready: .seconds(59)))
    }

    @Test func `waits for the activation time on its local clock`() {
        #expect(!isDue([], ready: .seconds(900), at: "2026-11-24T10:01"))
        #expect(isDue([], at: "2026-11-24T10:00"))
        #expect(!Release.isTime("2026-11-24 10:00") && Release.isTime("2026-11-24T10:00"))
    }

    @Test func `reports a status that round-trips through its encoding`() throws {
        let statuses = [status(2, 4, .fetching), status(2, 4, .failed)]
        #expect(try ChannelProgress.decode(ChannelProgress.encode(statuses)) == statuses)
        let node: NodeID = TestMesh.bytes(3, 3)
        #expect(ChannelProgress.node(of: try ChannelProgress.key(of: node)) == node)
    }
}
