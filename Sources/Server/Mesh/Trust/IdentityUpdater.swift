// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshStore
internal import MeshTrust

/// Saves a new root document, mesh secret or approval, and restarts the node.
///
/// Only a new process uses them, because everything that was verified has to be verified again.
struct IdentityUpdater: Sendable {
    /// A change that this server did not have before, and has now saved.
    struct Adoption {
        /// Whether the store has a standby, which would use the change if it took over.
        let reachesStandby: Bool
    }

    let directory: DataDirectory
    let storage: any StorageMaintenance
    let store: StoreReader
    let files: FileWriteQueue
    let lifecycle: Lifecycle
    let counters: NodeCounters
    let logger: Logger

    private var identity: DataDirectory.Identity { store.identity }

    /// - Returns: nil unless the document is new here, and continues the current one.
    func adopt(_ root: RootDocument) throws -> Adoption? {
        guard let adoption = try change(restart: .now, { try directory.adopt(root) }) else {
            return nil
        }
        logger.log(
            .rootChanged, "The mesh's keys changed; restarting",
            metadata: ["root.version": "\(root.version)"])
        return adoption
    }

    /// - Returns: nil unless the secret is new here, and follows the latest one.
    func adopt(_ secret: SecretDocument, restart urgency: Lifecycle.Urgency = .now) throws
        -> Adoption?
    {
        guard
            let adoption = try change(
                restart: urgency, { try directory.adopt(secret, root: identity.root) })
        else { return nil }
        logger.log(
            .secretChanged, "The mesh secret changed; restarting",
            metadata: ["secret.epoch": "\(secret.secret.epoch)"])
        return adoption
    }

    /// Takes a root document from a peer's handshake.
    func receive(root: RootDocument) {
        do { _ = try adopt(root) } catch {
            logger.log(.rootNotKept, "Cannot save the root document: \(error)")
        }
    }

    /// Verifies and saves a peer's change of the secret, in the background.
    func receive(secret bytes: [UInt8]) {
        write {
            do {
                let secret = try SecretDocument(decoding: bytes, root: identity.root)
                if try adopt(secret, restart: .afterMinimumUptime) == nil {
                    counters.count(.secretKnown)
                }
            } catch let error as TrustError {
                counters.count(.secretRefused)
                logger.log(.secretRefused, "Rejected a new mesh secret: \(error)")
            } catch {
                logger.log(.secretNotKept, "Cannot save the new mesh secret: \(error)")
            }
        }
    }

    /// Verifies and saves this server's approved certificate, in the background.
    func receive(approval bytes: [UInt8]) {
        write {
            do {
                let approved = try Certificate(decoding: bytes, root: identity.root)
                let adoption: Adoption? = try change(restart: .now) {
                    try directory.adopt(approved, replacing: identity.certificate)
                }
                guard adoption != nil else { return counters.count(.approvalRefused) }
                logger.log(.approved, "An operator approved this server; restarting")
            } catch let error as TrustError {
                counters.count(.approvalRefused)
                logger.log(.approvalRefused, "Rejected an approval: \(error)")
            } catch {
                logger.log(.approvalNotKept, "Cannot save the approval: \(error)")
            }
        }
    }

    /// Saves, in the background, the address of a server that escrows this one's storage key.
    func save(escrowAddress address: Address) {
        write {
            store.attempt("save the address of a key holder") {
                try directory.remember(escrowAt: address)
            }
        }
    }

    /// Queues a file write. A full queue drops it; peers resend the data when they reconnect.
    func write(_ work: @escaping @Sendable () -> Void) {
        if !files.add(work) { counters.count(.fileOverLimit) }
    }

    private func change(restart urgency: Lifecycle.Urgency, _ write: () throws -> Bool) throws
        -> Adoption?
    {
        var adoption: Adoption?
        do {
            _ = try lifecycle.restart(urgency) {
                guard try write() else { return false }
                let before: Set<[UInt8]>? = identityForStandbys()
                storage.identityChanged()
                let after: Set<[UInt8]>? = identityForStandbys()
                adoption = Adoption(
                    reachesStandby: before != nil && after != nil && before != after)
                return true
            }
        } catch let error as DirectoryError { throw StoreError(error) }
        return adoption
    }

    /// Reads what a standby would start with; nil if there is no standby or the read fails.
    private func identityForStandbys() -> Set<[UInt8]>? {
        guard let leased = store.leasedStore,
            let count = store.attempt("count the standbys", { try leased.standbys() }),
            max(count.running, count.expected) > 0
        else { return nil }
        return store.attempt("read the shared identity") {
            Set(try store.localState.all(.identity).map(\.value))
        }
    }
}
