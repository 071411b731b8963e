// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// Saves what a server learns for its next start, and restarts it if its identity has changed.
///
/// A machine's data directory is a few values of `SimulatedNode`, so these writes cannot fail.
struct DirectoryWriter {
    private static let restartDelay: Duration = .milliseconds(50)

    let scheduler: Scheduler
    let log: RunLog
    unowned let servers: Servers

    func save(_ change: DirectoryChange, at node: SimulatedNode) {
        let root: RootDocument = node.identity.root
        do {
            switch change {
            case .secret(let bytes):
                adopt(try SecretDocument(decoding: bytes, root: root), at: node)
            case .approval(let bytes): adopt(try Certificate(decoding: bytes, root: root), at: node)
            case .escrowAddress(let address): node.escrowAddresses.insert(address)
            case .fleet(let receipt, let seeds): record(receipt, seeds, at: node)
            }
        } catch {
            // No simulated server forges these documents.
            log.fail("\(node.name) rejects a document from a peer: \(error)")
        }
    }

    func adopt(_ root: RootDocument, at node: SimulatedNode) {
        guard node.identity.root.isSucceeded(by: root) else { return }
        restart(node, as: node.identity.with(root: root))
    }

    func adopt(_ secret: SecretDocument, at node: SimulatedNode) {
        let old: DataDirectory.Identity = node.identity
        guard let secrets = old.secrets.applying(secret, root: old.root) else { return }
        restart(node, as: old.with(secrets: secrets))
    }

    private func adopt(_ approved: Certificate, at node: SimulatedNode) {
        guard approved.completes(node.identity.certificate) else { return }
        restart(node, as: node.identity.with(certificate: approved))
    }

    private func restart(_ node: SimulatedNode, as identity: DataDirectory.Identity) {
        node.identity = identity
        log.debug("\(node.name) has saved a new identity")
        later(at: node, after: Self.restartDelay) {
            servers.stop(node)
            servers.start(node)
        }
    }

    private func record(_ receipt: FleetReceipt, _ seeds: SeedSelection, at node: SimulatedNode) {
        guard !receipt.isEmpty else { return }
        node.identity = node.identity.with(seeds: seeds.proven.sorted().map(\.description))
        later(at: node, after: .zero) {
            let request = node.readStore(reportingTo: log) {
                try $0.reader.fleetConfig.request(recording: receipt)
            }
            if let request { servers.write(request, at: node) }
        }
    }

    /// Effects arrive within a step of the engine, which must end first.
    private func later(at node: SimulatedNode, after delay: Duration, _ work: @escaping () -> Void)
    {
        let process: Int = node.process
        scheduler.schedule(after: delay) { if node.process == process { work() } }
    }
}

extension DataDirectory.Identity {
    fileprivate func with(
        root: RootDocument? = nil, certificate: Certificate? = nil, secrets: MeshSecrets? = nil,
        seeds: [String]? = nil
    ) -> Self {
        Self(
            root: root ?? self.root, certificate: certificate ?? self.certificate, nodeKey: nodeKey,
            linkKey: linkKey, secrets: secrets ?? self.secrets, seeds: seeds ?? self.seeds)
    }
}
