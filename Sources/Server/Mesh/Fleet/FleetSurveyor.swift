// SPDX-License-Identifier: Apache-2.0

internal import MeshStore

/// What a `FleetSurvey`, the snapshot of all known servers, reads from.
struct FleetSurveyor: Sendable {
    let store: StoreReader
    let engine: EngineHandle
    let isDiscovering: Bool
    let listenPort: Int
}

/// What a `HealthSurvey`, the assessment of their health, reads from.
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
