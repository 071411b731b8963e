// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Opens connections under one client id, and backs off while another client seems to use that id.
actor MQTTClient {
    let settings: MQTTSettings
    let id: String
    private let start = ContinuousClock.now
    private var attempts = 0
    private var contention = MQTTContention()

    init(_ settings: MQTTSettings, defaultID: String) {
        self.settings = settings
        id = settings.clientID ?? defaultID
    }

    func connect(session: MQTTRequest.Session?) async throws -> MQTTConnection {
        guard !contention.isYielding(at: .now - start) else {
            throw BridgeError(
                "MQTT: another client seems to use the id \(id); stop it, or change 'client_id'")
        }
        defer { attempts += 1 }
        do {
            return try await MQTTConnection(
                settings, attempt: attempts, clientID: id, session: session)
        } catch {
            contention.recordOutage()
            throw error
        }
    }

    /// Runs an operation during which a disconnection may mean that the session was taken over.
    func recordingDisconnects<Value: Sendable>(_ operation: @Sendable () async throws -> Value)
        async throws -> Value
    {
        do { return try await operation() } catch let error as MQTTDisconnection {
            contention.recordDrop(reason: error.reason, at: .now - start)
            throw error
        }
    }
}
