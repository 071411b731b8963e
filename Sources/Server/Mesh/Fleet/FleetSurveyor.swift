// SPDX-License-Identifier: Apache-2.0

internal import MeshStore
internal import MeshTrust

/// The sources of a `FleetSurvey`.
struct FleetSurveyor: Sendable {
    let store: Store
    let engine: EngineHandle
    let isDiscovering: Bool
    let listenPort: Int
}

/// The sources of a `HealthSurvey`.
struct HealthSurveyor: Sendable {
    let fleet: FleetSurveyor
    let monitor: HealthMonitor
    let journal: any RecoveryStatus
    let notesFailure: StoreError?
    let directory: String
    let clock: NodeClock
    let clients: ClientMonitor
}
