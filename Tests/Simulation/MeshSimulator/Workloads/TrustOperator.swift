// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshEngine
internal import MeshOracle
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// The operator's changes of keys, secrets, seeds and enrolments. Each is given to one server, and
/// the mesh must spread it.
struct TrustOperator {
    let scheduler: Scheduler
    let log: RunLog
    let trust: SimulatedTrust
    let fleet: Fleet
    let servers: Servers
    let history: History

    func changeSecret(at node: SimulatedNode) {
        servers.directories.adopt(trust.nextSecret(), at: node)
    }

    /// Replaces the enrolment key. Whatever it has signed stays valid, except the ticket of
    /// `excluded`, all of whose records must then disappear.
    func rotateKey(at node: SimulatedNode, excluding excluded: SimulatedNode?) {
        if let excluded {
            fleet.exclude(excluded)
            history.recordRevocation(of: excluded)
            history.oracle.revoke(fleet.disks(of: excluded), witness: [:])
        }
        do {
            let ticket: Ticket? = excluded?.identity.certificate.ticket
            servers.directories.adopt(try trust.rotate(withdrawing: ticket), at: node)
        } catch { log.fail("the key cannot be rotated: \(error)") }
    }

    /// Makes one server's address the only seed of the fleet.
    func setSeed(to seed: SimulatedNode, at node: SimulatedNode) {
        let change: FleetChange = trust.fleetChange(
            .seeds([seed.address]), created: node.clock.wall)
        guard
            let request = node.readStore(
                reportingTo: log, { try $0.reader.fleetConfig.request(for: change) })
        else { return log.fail("\(node.name) cannot be asked to change the seeds") }
        servers.write(request, at: node)
    }

    /// Starts a new machine, `SITE-new`, whose ticket requires approval.
    func join(site: String) {
        let name: String = "\(site)-new"
        let identity = trust.identity(
            name, site: site, isCentral: false, seeds: [fleet.centre.address.description],
            needsApproval: true)
        servers.start(fleet.add(name, identity, wall: Int64(clamping: fleet.centre.clock.wall)))
    }

    func approve(_ waiting: SimulatedNode, at node: SimulatedNode) {
        guard let store = node.store,
            node.engine?.approvals.waiting(scheduler.now).contains(where: {
                $0.certificate.node == waiting.id
            }) == true
        else { return log.fail("\(node.name) does not list \(waiting.name) as waiting") }
        let approved: Certificate = trust.approve(waiting.identity.certificate)
        do { servers.post(try .admitting(approved, to: store.reader), to: node) } catch {
            servers.storeFailed(at: node, with: error)
        }
    }

    /// Restarts a server with a storage key, which it must escrow with its peers.
    func encrypt(_ node: SimulatedNode) {
        servers.stop(node)
        node.storageKey = StorageCipher(SimulatedTrust.bytes(&scheduler.random))
        servers.start(node)
    }
}
