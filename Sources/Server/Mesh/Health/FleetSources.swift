// SPDX-License-Identifier: Apache-2.0

internal import MeshStore

/// The dependencies needed to take a `FleetSnapshot`, which lists all known servers.
struct FleetSources: Sendable {
    let store: StoreReader
    let engine: EngineHandle
    let isDiscovering: Bool
    let listenPort: Int
    let clock: any NodeClock
}

/// The dependencies needed to take a `HealthSnapshot`, which assesses the health of those servers.
struct HealthSources: Sendable {
    let fleet: FleetSources
    let monitor: HealthMonitor
    let recovery: any RecoveryStatus
    /// Why the corrupt file of local, unreplicated state could not be replaced at startup.
    let localStateFailure: StoreError?
    let dataDirectory: String
    let clients: ClientMonitor
    let rejections: RejectionMonitor
    let leases: SiteLeases
    let growth: GrowthMonitor
    let readiness: ReadinessCheck
    var clock: any NodeClock { fleet.clock }
}
