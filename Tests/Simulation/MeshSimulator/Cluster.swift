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
        _ = SimulatedVFS.isRegistered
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
    /// The two ends of a link form a reference cycle that keeps its machines in memory, so their
    /// disks are wiped.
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
