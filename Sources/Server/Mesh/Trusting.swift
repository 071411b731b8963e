// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshCrypto
internal import MeshEngine
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Whether a new process is to take the place of this one, since the mesh's own keys or the
/// settings have changed.
enum Renewal {
    case none
    /// A peer told a change of the secret, which may wait: whoever has an enrol key could have the
    /// whole mesh begin anew without end.
    case inTime
    case now
}

/// A new root document, or a new secret: everything that was judged is judged anew, by a new
/// process.
extension MeshNode {
    /// How long a process serves at least where a peer told a change of the secret.
    private static let servesAtLeast = Duration.seconds(60)

    /// Keeps a root document that goes on where the present one ends; the node ends soon, to begin
    /// again by it.
    ///
    /// - Returns: whether it is new here.
    /// - Throws: where the files cannot be written.
    func adopt(_ root: RootDocument) throws -> Bool {
        try renewal.withLock { renewal in
            guard try changingFiles({ try $0.adopt(root) }) else { return false }
            renewal = .now
            logger.log(
                .rootChanged, "The mesh's keys changed; restarting",
                metadata: ["root.version": "\(root.version)"])
            return true
        }
    }

    /// Keeps a change of the mesh's secret that an enrol key signed; the node ends to begin again
    /// by it.
    ///
    /// - Parameter when: how soon.
    /// - Returns: whether it is new here, and follows the newest that is known.
    /// - Throws: where the files cannot be written.
    func adopt(_ change: SecretDocument, _ when: Renewal = .now) throws -> Bool {
        try renewal.withLock { renewal in
            guard try changingFiles({ try $0.adopt(change, root: store.identity.root) }) else {
                return false
            }
            if renewal != .now { renewal = when }
            logger.log(
                .secretChanged, "The mesh secret changed; restarting",
                metadata: ["secret.epoch": "\(change.secret.epoch)"])
            return true
        }
    }

    /// Reports a failure of the data directory as a storage error.
    private func changingFiles(_ change: (DataDirectory) throws -> Bool) throws -> Bool {
        do {
            let hasChanged = try change(configuration.directory)
            if hasChanged { storage.identityChanged() }
            return hasChanged
        } catch let error as DirectoryError { throw StoreError(error) }
    }

    /// A peer shows a change of the secret.
    func take(secret bytes: [UInt8]) {
        do {
            let change = try SecretDocument(decoding: bytes, root: store.identity.root)
            if try !adopt(change, .inTime) { count(.secretKnown) }
        } catch let error as TrustError {
            count(.secretRefused)
            logger.log(.secretRefused, "Rejected a new mesh secret: \(error)")
        } catch {
            logger.log(.secretNotKept, "Cannot save the new mesh secret: \(error)")
        }
    }

    /// A peer hands this node its own certificate with an operator's word for it.
    func take(approved bytes: [UInt8]) {
        do {
            let approved = try Certificate(decoding: bytes, root: store.identity.root)
            try renewal.withLock { renewal in
                let own = store.identity.certificate
                guard try changingFiles({ try $0.adopt(approved, instead: own) }) else {
                    return count(.approvalRefused)
                }
                renewal = .now
                logger.log(.approved, "An operator approved this server; restarting")
            }
        } catch let error as TrustError {
            count(.approvalRefused)
            logger.log(.approvalRefused, "Rejected an approval: \(error)")
        } catch {
            logger.log(.approvalNotKept, "Cannot save the approval: \(error)")
        }
    }

    /// Takes an operator's word for a box that waits. The box has it with its next call.
    func approve(_ approved: Certificate) throws {
        try store.certificates.add(approved)
        post(.known([KnownNode(approved)]))
    }

    /// A peer keeps the key of this node's records.
    func noteKeeper(_ address: Address?) {
        guard let address else { return }
        let directory = configuration.directory
        // Only a hint for the next start: beacons and seeds lead there too.
        writeFile { try? directory.note(keeperAt: address) }
    }

    /// Writes a file that the engine asks for. What is dropped, peers show again as they link.
    func writeFile(_ work: @escaping @Sendable () -> Void) {
        if !files.add(work) { count(.fileOverLimit) }
    }

    /// An operator has a locked server's key handed out, once, to one host.
    func unlock(_ node: NodeID, host: String) { post(.unlock(node, host: host)) }

    /// The key of this node's sealed records, for the process that comes next.
    public var key: UnlockedKey? { store.seal.map { UnlockedKey($0.key) } }

    /// Ends the node soon, so that it begins again with new settings.
    public func beginAnew() {
        renewal.withLock { $0 = .now }
        logger.log(.settingsRead, "Reloaded the settings; restarting")
    }

    /// Whether the node ends, or has ended, because the mesh's keys or its settings have changed:
    /// whoever runs it makes a new one of the same directory.
    public var wantsToBeginAnew: Bool { renewal.withLock { isDue($0) } }

    private func isDue(_ renewal: Renewal) -> Bool {
        switch renewal {
        case .none: false
        case .inTime: uptime >= Self.servesAtLeast
        case .now: true
        }
    }

    /// Whether `run` is to end in good order.
    var isDone: Bool {
        // The lock is held while files are written, and the engine's thread asks at each tick.
        renewal.withLockIfAvailable { isDue($0) } ?? false || hasLeft.withLock { $0 }
    }
}
