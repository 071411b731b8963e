// SPDX-License-Identifier: Apache-2.0

@testable import Mesh
import MeshAPI
import MeshReplication
import MeshRuntime
import MeshTesting
import MeshTrust
import Synchronization
import Testing

extension TestNode {
    fileprivate var settings: SettingsView { get throws { try node.process.settings() } }

    /// Returns once the server has seen the declaration.
    fileprivate func declare(_ name: String, _ value: String) async throws {
        let declaration = Declaration(
            topic: RemoteSettings.topic, subject: .fleet, values: [name: value])
        let change = FleetChange(
            .declaration(declaration), created: clock.wallMilliseconds, key: mesh.enrol,
            mesh: mesh.root.meshID)
        _ = try await node.trust.fleetChanges.submit(change.encoded)
        try await eventually("the server shows the declaration") {
            try settings.settings.contains { $0.declared == value }
        }
    }

    fileprivate func waitForSettings(_ status: String) async throws {
        try await eventually("the settings are \(status)") { try settings.status == status }
    }

    /// Fails if the server asks for a restart before the end of the delay.
    fileprivate func advanceWithoutRestart(toEndOf delay: Duration) async throws {
        try await advance(by: delay - .milliseconds(1))
        try await poll()
        try #require(!node.needsRestart)
        try await advance(by: .milliseconds(1))
    }
}

@Suite struct `A running server's declared settings` {
    @Test func `are tried after two seconds, and kept after three more`() async throws {
        try await TestNode.run { server in
            try await server.declare("content.keep", "5")
            try await server.advanceWithoutRestart(toEndOf: .seconds(2))
            let launch = try await server.restartWhenAsked()
            #expect(launch.values == ["content.keep": "5"])

            try await server.advance(by: .milliseconds(2999))
            try await server.poll()
            #expect(try server.settings.status == "trying")
            try await server.advance(by: .milliseconds(1))
            try await server.waitForSettings("applied")
            let saved = try SavedSettings(in: server.node.configuration.directory)
            #expect(saved.progress.working == ["content.keep": "5"])
        }
    }

    @Test func `are taken back after 45 seconds if clients cannot use the server`() async throws {
        try await TestNode.run { server in
            let url = "http://shop.test:7373"
            try await server.declare("http.urls", url)
            try await server.advance(by: .seconds(2))
            try await server.restartWhenAsked()

            for _ in 1...2 { server.node.clients.record(failingURL: (url, "host_refused")) }
            try await server.advanceWithoutRestart(toEndOf: .seconds(45))
            let launch = try await server.restartWhenAsked()
            #expect(launch.values == nil)
            try await server.waitForSettings("failed")
            #expect(try server.settings.reason == "clients could not use its URLs")
            try await server.eventually("the failure is a health issue") {
                try await server.issueCodes() == ["settings_not_applied"]
            }
        }
    }

    @Test func `that would not start are checked again after two minutes`() async throws {
        let isPortTaken = Atomic(true)
        let obstacle: @Sendable () -> SettingsFailure? = {
            isPortTaken.exchange(false, ordering: .relaxed) ? SettingsFailure("in use") : nil
        }
        try await TestNode.run(obstacle: obstacle) { server in
            try await server.declare("content.keep", "5")
            try await server.advance(by: .seconds(2))
            try await server.waitForSettings("failed")
            // Each step lasts one heartbeat, and fails if the server has already asked to restart.
            for _ in 1...8 { try await server.advance(by: .seconds(15)) }
            let launch = try await server.restartWhenAsked()
            #expect(launch.values == ["content.keep": "5"])
        }
    }

    @Test func `wait 20 minutes for an installer that has died in its turn`() async throws {
        try await TestNode.run { server in
            try await server.eventually("the installer has the turn") {
                await server.node.turns.requestUpgrade().granted
            }
            try await server.declare("content.keep", "5")
            try await server.advanceWithoutRestart(toEndOf: .minutes(20))
            let launch = try await server.restartWhenAsked()
            #expect(launch.values == ["content.keep": "5"])
        }
    }
}
