// SPDX-License-Identifier: Apache-2.0

/// Machines, their network and their servers in virtual time, without clients or faults.
///
/// `Simulation` and `YearsSimulation` each build on one.
struct Cluster {
    let scheduler: Scheduler
    let log: RunLog
    let trust: SimulatedTrust
    let fleet: Fleet
    let network: SimulatedNetwork
    let servers: Servers

    init(seed: UInt64) {
        _ = DiskLayer.isRegistered
        scheduler = Scheduler(seed: seed)
        log = RunLog(scheduler: scheduler)
        trust = SimulatedTrust(seed: scheduler.draw())
        fleet = Fleet(scheduler: scheduler)
        network = SimulatedNetwork(scheduler: scheduler, log: log, fleet: fleet)
        servers = Servers(
            scheduler: scheduler, log: log, network: network,
            monitor: ServerMonitor(log: log, fleet: fleet))
    }

    /// Closes every store and releases the disks.
    ///
    /// Pending events and the two ends of a link form reference cycles, which would otherwise keep
    /// every disk of every run in memory.
    func tearDown() {
        servers.tearDown(fleet.nodes)
        scheduler.cancelAll()
        for node in fleet.nodes {
            network.dropLinks(of: node)
            node.disk.unmount()
            node.disk.wipe()
        }
    }
}
