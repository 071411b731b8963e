// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Reboots, power cuts and long absences.
struct ProcessFaults {
    private static let year: Duration = .seconds(31_556_952)

    let scheduler: Scheduler
    let log: RunLog
    let fleet: Fleet
    let servers: Servers

    func reboot(_ node: SimulatedNode) {
        servers.stop(node)
        node.machine.lose()
        scheduler.schedule(after: .milliseconds(300)) { servers.start(node) }
    }

    /// Cuts the power after `writes` more disk writes, or after five seconds.
    ///
    /// If the server is down, the power fails during its next start.
    func cutPower(_ node: SimulatedNode, afterWrites writes: Int) {
        node.disk.failAfter(writes: writes)
        guard node.isUp else { return }
        let process: Int = node.process
        scheduler.schedule(after: writes == 0 ? .zero : .seconds(5)) {
            if node.process == process { servers.crash(node) }
        }
    }

    func jumpClock(of node: SimulatedNode, by step: Duration) {
        node.clock.jump(by: step)
        log.mark(.clockWrong)
    }

    /// Keeps a server off while the other wall clocks advance by one year each second.
    func sleep(_ node: SimulatedNode, years: Int) {
        servers.stop(node)
        log.mark(.yearsAway)
        for count in 0..<max(1, years) {
            scheduler.schedule(after: .seconds(count)) {
                for other in fleet.nodes where other !== node { other.clock.jump(by: Self.year) }
            }
        }
        scheduler.schedule(after: .seconds(years + 1)) {
            // The machine's own clock has advanced only if its battery has lasted.
            if scheduler.flip(0.5) { node.clock.jump(by: Self.year * years) }
            servers.start(node)
        }
    }
}
