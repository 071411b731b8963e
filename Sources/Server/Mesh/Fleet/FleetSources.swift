// SPDX-License-Identifier: Apache-2.0

internal import MeshStore

/// The dependencies needed to take a `FleetSnapshot`, which lists all known servers.
struct FleetSurveyor: Sendable {
    let store: StoreReader
    let engine: EngineHandle
    let isDiscovering: Bool
    let listenPort: Int
}

/// The dependencies needed to take a `HealthSnapshot`, which assesses the health of those servers.
struct HealthSurveyor: Sendable {
    let fleet: FleetSurveyor
    let monitor: HealthMonitor
    let journal: any RecoveryStatus
    /// Why the corrupt file of local, unreplicated state could not be replaced at startup.
    let notesFailure: StoreError?
    let directory: String
    let clock: NodeClock
    let clients: ClientMonitor
}
