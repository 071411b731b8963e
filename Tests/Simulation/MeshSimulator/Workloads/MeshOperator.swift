// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Simulates the administrator who holds the mesh's keys, defines namespaces and revokes servers.
final class MeshOperator {
    private let scheduler: Scheduler
    private let log: RunLog
    private let trust: SimulatedTrust
    private let fleet: Fleet
    private let servers: Servers
    private let history: History
    private let model: ClientModel
    /// The policies that `define` has given each namespace. More than one is a conflict.
    private var definitions: [String: Set<NamespacePolicy>] = [:]

    init(
        scheduler: Scheduler, log: RunLog, trust: SimulatedTrust, fleet: Fleet, servers: Servers,
        history: History, model: ClientModel
    ) {
        (self.scheduler, self.log, self.trust, self.fleet) = (scheduler, log, trust, fleet)
        (self.servers, self.history, self.model) = (servers, history, model)
    }

    // MARK: Namespaces

    func createNamespaces() throws {
        for (name, policy) in ClientModel.namespaces.sorted(by: { $0.key < $1.key }) {
            servers.write(
                try request(defining: name, as: policy, at: fleet.centre), at: fleet.centre)
        }
    }

    /// Defines a namespace at a central server, unless that server has a policy for it.
    func define(_ namespace: String, as policy: NamespacePolicy, at node: SimulatedNode) {
        let existing = node.readStore(reportingTo: log) {
            try $0.reader.policies.current(of: namespace)
        }
        guard node.isUp, existing == nil else { return }
        let definition: WriteRequest
        do { definition = try request(defining: namespace, as: policy, at: node) } catch {
            return log.fail("'\(namespace)' cannot be defined: \(error)")
        }
        servers.write(definition, at: node) { [self] _ in
            definitions[namespace, default: []].insert(policy)
            if definitions[namespace, default: []].count > 1 { log.mark(.defined) }
        }
    }

    /// Signs the policies again whose only record was corrupted or lost with the centre's disk.
    func signLostPolicies() {
        var policies: [String: NamespacePolicy] = ClientModel.namespaces
        for (name, known) in definitions { policies[name] = known.count == 1 ? known.first : nil }
        for (name, policy) in policies.sorted(by: { $0.key < $1.key }) {
            define(name, as: policy, at: fleet.centre)
        }
    }

    private func request(
        defining namespace: String, as policy: NamespacePolicy, at node: SimulatedNode
    ) throws -> WriteRequest {
        let document = trust.policy(policy, of: namespace, created: node.clock.wall)
        let write = Write(.put, try NamespacePolicy.key(of: namespace), body: document.encoded)
        return WriteRequest(scope: NamespacePolicy.scope, writes: [write])
    }

    // MARK: Rights

    /// Releases a stopped server's rights, which are its shares of the bounded counters.
    func releaseRights(of node: SimulatedNode, through other: SimulatedNode) {
        let request: WriteRequest? = other.readStore(reportingTo: log) {
            try $0.reader.rights.request(releasing: [node.id], endingReleases: [other.id])
        }
        guard let request, !node.isUp else {
            return log.fail("a release needs \(node.name) down and \(other.name) up")
        }
        servers.write(request, at: other)
    }

    // MARK: Revocations

    /// Revokes a running server, with cutoffs at the last records that `witness` has of its logs.
    ///
    /// The operator tries again each second while the witness is down or cannot read its store.
    func revoke(_ node: SimulatedNode, through witness: SimulatedNode, tries: Int = 30) {
        let evidence = witness.readStore(reportingTo: log) { store in
            (
                try store.writer.revocations.planCutoffs(of: node.id, before: nil),
                try model.readAll(store)
            )
        }
        guard let (logs, shown) = evidence else {
            guard tries > 1 else {
                return log.fail("\(witness.name) cannot be asked to revoke \(node.name)")
            }
            return scheduler.schedule(after: .seconds(1)) {
                self.revoke(node, through: witness, tries: tries - 1)
            }
        }
        let revocations = trust.revocations(
            of: node.identity.certificate, cutoffs: logs.map(\.cutoff))
        for revocation in revocations { fleet.record(revocation) }
        history.recordRevocation(of: node)
        history.oracle.revoke(fleet.disks(of: node), witness: shown)
        for revocation in revocations { servers.importRevocation(revocation, at: witness) }
    }

    /// The centre may have lost a revocation with its disk before any other server had it.
    func importRevocationsAgain() {
        for revocation in fleet.revocations {
            servers.importRevocation(revocation, at: fleet.centre)
        }
    }
}
