// SPDX-License-Identifier: Apache-2.0

internal import Logging
package import MeshAPI
internal import MeshCore
internal import MeshIdentity
internal import MeshTrust
internal import Synchronization

/// The state of an encrypted server that has started without its storage key.
///
/// The key comes from a peer that holds it in escrow, or from a one-time code, which an operator
/// obtains for the challenge that this server shows.
package final class ServerLock: Sendable {
    private enum State {
        case awaitingCode(KeySlot)
        case awaitingEscrow(reason: String)
        case open(Bytes32)
    }

    private let own: Certificate
    private let file: KeySlotFile
    private let logger: Logger
    private let state: Mutex<State>
    /// Serialises changes of the state with their writes, so that readers never wait for the disk.
    private let changes: Mutex<Void> = Mutex(())

    /// - Parameter keyID: nil for a new server, whose key no peer has escrowed yet.
    init(_ directory: DataDirectory, keyID: Digest?, logger: Logger) throws {
        own = try directory.identity().certificate
        file = KeySlotFile(directory, node: own.node)
        self.logger = logger
        state = Mutex(Self.initialState(of: file, keyID: keyID))
    }

    private static func initialState(of file: KeySlotFile, keyID: Digest?) -> State {
        guard let keyID else {
            return .awaitingEscrow(reason: "it is new, and no other server has stored its key yet")
        }
        do {
            if let slot = try file.read(keyID: keyID) { return .awaitingCode(slot) }
            return .awaitingEscrow(
                reason:
                    "after an upgrade, a restore or a disk fault, another server must unlock it once"
            )
        } catch { return .awaitingEscrow(reason: "\(error)") }
    }

    /// The present state, which holds no secret.
    package var view: LockView {
        var view = LockView(node: own.ticket.node, site: own.ticket.site, id: own.node.description)
        switch state.withLock({ $0 }) {
        case .awaitingCode(let slot): view.challenge = slot.challenge.description
        case .awaitingEscrow(let reason): view.reason = reason
        case .open: view.locked = false
        }
        return view
    }

    /// The name under which the server announced itself, which clients may still resolve.
    package var announcedHost: String { ServiceAdvertiser.host(of: own) }

    var key: Bytes32? {
        if case .open(let key) = state.withLock({ $0 }) { key } else { nil }
    }

    /// Spends a code, and blocks until that is on disk. Does nothing if the lock is open.
    package func open(code text: String) throws {
        try changes.withLock { _ in
            switch state.withLock({ $0 }) {
            case .awaitingCode(let slot): try redeem(text, on: slot)
            case .awaitingEscrow(let reason):
                throw MeshError(.unlockRefused, "no code can unlock this server: \(reason)")
            case .open: break
            }
        }
    }

    /// Takes the key from a peer or from the previous process, and cancels any issued code.
    func open(key: Bytes32) {
        changes.withLock { _ in
            guard self.key == nil else { return }
            do { try file.renew(key: key) } catch {
                logger.log(
                    .keySlotNotKept,
                    "Cannot prepare the next one-time code; retrying every minute: \(error)")
                Task { await renewUntilSaved(key: key) }
            }
            state.withLock { $0 = .open(key) }
        }
    }

    private func renewUntilSaved(key: Bytes32) async {
        while !Task.isCancelled {
            try? await Task.sleep(for: .seconds(60))
            // The first failure was logged, and the health checks report a failing disk.
            if (try? file.renew(key: key)) != nil { return }
        }
    }

    func noteRevocation() {
        changes.withLock { _ in
            if key == nil { state.withLock { $0 = .awaitingEscrow(reason: "it was revoked") } }
        }
    }

    private func redeem(_ text: String, on slot: KeySlot) throws {
        let code: UnlockCode
        do throws(DigitGroups.Typo) { code = try UnlockCode(parsing: text) } catch {
            throw MeshError(.unlockRefused, "the code is mistyped: \(error)")
        }
        guard let key: Bytes32 = slot.open(with: code) else {
            throw MeshError(
                .unlockRefused,
                "the code is wrong, already used or for another server; ask for the code for challenge \(slot.challenge)"
            )
        }
        do { try file.renew(key: key) } catch {
            throw MeshError(
                .storage,
                "the code is right, but cannot be marked as used, because \(error); unlock another server of the site"
            )
        }
        logger.log(
            .unlockCodeUsed, "A one-time code unlocked this server",
            metadata: ["challenge": "\(slot.challenge)"])
        state.withLock { $0 = .open(key) }
    }
}
