// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshOracle
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Wipes, restores, clones, replaces and removes machines, and tells the history what they lose.
final class MachineFaults {
    private struct Image {
        let files: SimulatedDisk.Image
        /// The writes that the oracle knew to be on the disk.
        let held: Set<Oracle.WriteID>
        let isCorrupt: Bool
    }

    private struct Snapshot {
        let image: Image
        let process: SimulatedNode.SavedProcess
        /// The ends of the server's own logs.
        let frontiers: [LogName: UInt64]
    }

    private let scheduler: Scheduler
    private let log: RunLog
    private let trust: SimulatedTrust
    private let fleet: Fleet
    private let network: SimulatedNetwork
    private let servers: Servers
    private let history: History
    private var images: [Int: Image] = [:]
    private var snapshots: [Int: Snapshot] = [:]

    init(
        scheduler: Scheduler, log: RunLog, trust: SimulatedTrust, fleet: Fleet,
        network: SimulatedNetwork, servers: Servers, history: History
    ) {
        (self.scheduler, self.log, self.trust, self.fleet) = (scheduler, log, trust, fleet)
        (self.network, self.servers, self.history) = (network, servers, history)
    }

    // MARK: Disk images

    func wipe(_ node: SimulatedNode) {
        servers.crash(node)
        node.disk.wipe()
        history.recordEmptyDisk(at: node)
    }

    func hasImage(of node: SimulatedNode) -> Bool { images[node.index] != nil }

    func takeImage(of node: SimulatedNode) { images[node.index] = image(of: node) }

    func restoreImage(of node: SimulatedNode) {
        guard let image = images[node.index] else { return }
        // An operator may also copy the files back without rebooting the machine.
        if scheduler.flip(0.5) { servers.crash(node) } else { servers.kill(node) }
        restore(image, at: node)
    }

    /// Restores the image file by file, as `cp -a` does. The server can detect the new inode.
    func restoreFiles(of node: SimulatedNode) {
        guard let image = images[node.index] else { return }
        restoreImage(of: node)
        node.inode += 1
        if !image.isCorrupt { history.stock.record(.detectable, at: node) }
    }

    private func image(of node: SimulatedNode) -> Image {
        Image(
            files: node.disk.image, held: history.oracle.held(on: node.index),
            isCorrupt: node.isCorrupt)
    }

    private func restore(_ image: Image, at node: SimulatedNode) {
        node.disk.restore(image.files)
        node.isCorrupt = image.isCorrupt
        history.recordLoss(at: node, keeping: image.held)
    }

    // MARK: Snapshots of virtual machines

    func hasSnapshot(of node: SimulatedNode) -> Bool { snapshots[node.index] != nil }

    /// Saves a running machine with its memory.
    func takeSnapshot(of node: SimulatedNode) {
        guard let store = node.store else { return }
        let process = SimulatedNode.SavedProcess(start: store.resumedState, wall: node.clock.wall)
        snapshots[node.index] = Snapshot(
            image: image(of: node), process: process, frontiers: ownFrontiers(of: node))
    }

    /// Returns none for a corrupt disk, whose logs may end earlier than they seem to.
    private func ownFrontiers(of node: SimulatedNode) -> [LogName: UInt64] {
        if node.isCorrupt { return [:] }
        var frontiers: [LogName: UInt64] = [:]
        _ = node.readStore(reportingTo: log) { store -> Void? in
            for entry in try store.reader.logs.userLogs(by: { $0 == node.id }) {
                frontiers[entry.log] = entry.frontier
            }
            return ()
        }
        return frontiers
    }

    /// Continues the saved process.
    ///
    /// - Parameter withClock: Whether the wall clock goes back too. The server then cannot notice
    ///   the restore, and forks its log by reusing sequence numbers.
    func restoreSnapshot(of node: SimulatedNode, withClock: Bool) {
        guard let snapshot = snapshots[node.index] else { return }
        let process: SimulatedNode.SavedProcess = snapshot.process
        servers.crash(node)
        restore(snapshot.image, at: node)
        if withClock { node.clock.set(to: process.wall) }
        // The server must notice a jump of more than two seconds, and then keeps every guarantee.
        if abs(node.clock.wall.distance(to: process.wall)) > 2000 {
            log.mark(.clockSkipped)
        } else {
            history.oracle.recordFork(fleet.disks(of: node), keeping: snapshot.image.held)
            history.recordFork(of: node, after: snapshot.frontiers)
        }
        servers.start(node, continuing: process)
    }

    // MARK: Clones

    /// Starts a second machine from a copy of the disk.
    func clone(_ node: SimulatedNode) {
        let clone: SimulatedNode = fleet.addClone(of: node)
        history.unfencedSites.insert(node.site)
        clone.inode = node.inode
        clone.disk.restore(node.disk.image)
        clone.isCorrupt = node.isCorrupt
        history.oracle.recordReplicas(history.oracle.held(on: node.index), on: clone.index)
        servers.start(clone)
    }

    /// Does nothing to an original.
    func retireClone(_ node: SimulatedNode) { if node.isClone { destroy(node) } }

    private func destroy(_ node: SimulatedNode) {
        servers.retire(node)
        node.disk.wipe()
        history.recordEmptyDisk(at: node)
    }

    // MARK: Enrolment

    /// Enrols a machine again under another name. It keeps its keys and its data.
    func rename(_ node: SimulatedNode) {
        guard isSoleMachine(node) else { return }
        servers.stop(node)
        node.identity = trust.renamed(node.identity, node.identity.certificate.ticket.node + "-b")
        log.mark(.renamed)
        servers.start(node)
    }

    /// Destroys a machine, and enrols an empty one under its name.
    func replace(_ node: SimulatedNode) {
        guard isRemovable(node) else { return }
        destroy(node)
        log.mark(.replaced)
        let ticket: Ticket = node.identity.certificate.ticket
        let identity = trust.identity(
            ticket.node, site: ticket.site, isCentral: ticket.isCentral, seeds: node.identity.seeds)
        servers.start(fleet.add(node.name + "'", identity, wall: Int64(clamping: node.clock.wall)))
    }

    /// Has a server look for a handoff target. It refuses writes until `finishLeaving`.
    func beginLeaving(_ node: SimulatedNode) {
        guard isRemovable(node), node.isUp, !node.isPaused, let store = node.store else { return }
        store.writer.refuseWrites(true)
        servers.settle(store, at: node)
        guard node.isUp else { return }
        do {
            servers.post(.handOver(scopes: try store.reader.scopes(), isForced: false), to: node)
        } catch {
            store.writer.refuseWrites(false)
            servers.storeFailed(at: node, with: error)
        }
    }

    /// If the server has found a handoff target, that target must keep all its writes from now on.
    func finishLeaving(_ node: SimulatedNode, with decision: HandOver) {
        // A server and its clone share an id, so only the link identifies the target.
        guard case .to(let id) = decision,
            let target = network.peers(of: node).first(where: { $0.id == id && $0.isUp })
        else {
            if case .to = decision { servers.post(.cancelDeparture, to: node) }
            node.store?.writer.refuseWrites(false)
            return log.mark(.stayed)
        }
        servers.post(.leave, to: node)
        history.oracle.recordHandoff(node.index, to: target.index)
        // Undetected corruption may have hit any of the writes that the target claims.
        if target.isCorrupt { history.oracle.recordLoss(target.index, because: .corruption) }
        log.mark(.left)
        // The machine must not restart, but it needs time to send its last messages.
        node.isRetired = true
        scheduler.schedule(after: .milliseconds(500)) { self.destroy(node) }
    }

    /// Whether the machine is in service, and its identity has never been cloned.
    private func isSoleMachine(_ node: SimulatedNode) -> Bool {
        !node.isClone && !node.isRetired && fleet.disks(of: node).count == 1
    }

    /// The first central server stays, because new servers know only its address.
    private func isRemovable(_ node: SimulatedNode) -> Bool {
        node !== fleet.centre && isSoleMachine(node) && !fleet.isRevoked(node)
    }
}
