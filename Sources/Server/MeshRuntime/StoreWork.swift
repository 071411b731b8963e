// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshEngine
package import MeshReplication
package import MeshStore
internal import MeshTrust
internal import Synchronization

/// What the engine asks of the store.
package enum StoreWork: Sendable {
    case ingest(LinkID, IngestTicket)
    case compare(LinkID, SyncSession, SyncTurn?)
    case read(LinkID, StreamRequest)
    case keep(LinkID, [UInt8])
    case show(LinkID, NodeID)
    case heed(LinkID, [UInt8])
    case remember(NodeID, Address)
    case depart(NodeID, [UInt8]?)
    case succession(RightsSuccession)
    case keepKey(LinkID, NodeID, Bytes32)
    case findKey(LinkID, NodeID, Digest)
    case measure(LinkID?, LogName, UInt64)
    case look
    case rewriteUnproven(exceptOf: Set<String>)
    case keepReports([(node: NodeID, report: [UInt8], age: Duration)], [LogName: UInt64])

    /// The work that an effect asks for; nil for an effect that is not the store's.
    package init?(_ effect: Effect) {
        switch effect {
        case .compare(let id, let session, let turn): self = .compare(id, session, turn)
        case .ingest(let id, let ticket): self = .ingest(id, ticket)
        case .read(let id, let request): self = .read(id, request)
        case .keep(let id, let bytes): self = .keep(id, bytes)
        case .show(let id, let node): self = .show(id, node)
        case .heed(let id, let bytes): self = .heed(id, bytes)
        case .remember(let node, let address): self = .remember(node, address)
        case .depart(let node, let words): self = .depart(node, words)
        case .succession(let succession): self = .succession(succession)
        case .keepKey(let id, let node, let key): self = .keepKey(id, node, key)
        case .findKey(let id, let node, let name): self = .findKey(id, node, name)
        case .measure(let id, let log, let place): self = .measure(id, log, place)
        case .look: self = .look
        case .rewriteUnproven(let sites): self = .rewriteUnproven(exceptOf: sites)
        case .keepReports(let reports, let delivered): self = .keepReports(reports, delivered)
        case .send, .close, .dial, .datagram, .beacon, .correctClock, .note, .adopt, .enrol,
            .handedOver, .keeper, .acknowledged, .rightsSought, .transfer, .fleetApplied:
            return nil
        }
    }

    /// The link for which it is done; nil if it is for none.
    package var link: LinkID? {
        switch self {
        case .ingest(let id, _), .compare(let id, _, _), .read(let id, _), .keep(let id, _),
            .show(let id, _), .heed(let id, _), .keepKey(let id, _, _), .findKey(let id, _, _):
            id
        case .measure(let id, _, _): id
        case .remember, .depart, .succession, .look, .rewriteUnproven, .keepReports: nil
        }
    }

    /// Whether the engine asks for it periodically, so that dropping it loses nothing.
    package var recurs: Bool {
        switch self {
        case .look, .rewriteUnproven, .keepReports: true
        default: false
        }
    }

    /// What the engine is told where the store could not take a message: a later comparison brings
    /// it again.
    package static var unavailable: IngestOutcome {
        var outcome = IngestOutcome()
        outcome.refusal = .unavailable
        return outcome
    }

    /// Does everything but an ingest, which goes through the store's writer.
    ///
    /// - Returns: the answer to the engine, if there is one.
    package func perform(on store: Store) -> Input? {
        switch self {
        case .ingest: return nil
        case .compare(let id, let session, let turn):
            return compare(store, id, session: session, turn: turn)
        case .read(let id, let request):
            let chunk = (try? store.streams.next(request)) ?? StreamChunk()
            return .chunk(id, chunk.messages, rest: chunk.rest)
        case .keep(let id, let bytes):
            let certificate = try? Certificate(decoding: bytes, root: store.identity.root)
            guard let certificate, (try? store.certificates.addOrDefer(certificate)) != nil else {
                return .certificate(id, nil)
            }
            return .certificate(id, certificate)
        case .remember(let node, let address):
            // Only a hint for the next start: where it can't be kept, nothing is lost.
            try? store.peers.remember(node, at: address)
            return nil
        case .depart(let node, let words):
            // Members tell each other again whenever they link.
            try? store.peers.recordDeparture(of: node, message: words)
            return nil
        case .succession(let succession):
            store.setSuccession(succession)
            return nil
        case .heed(let id, let bytes):
            let revocation = try? Revocation(decoding: bytes, root: store.identity.root)
            if let revocation { store.revocations.add(revocation) { _ in } }
            return .heeded(id, isGood: revocation != nil)
        case .keepKey(let id, let node, let key):
            let isKept = (try? store.deposits.keep(key, of: node)) != nil
            return .keptKey(id, isKept ? StorageSeal.name(of: key) : nil)
        case .findKey(let id, let node, let name):
            return .foundKey(id, (try? store.deposits.key(name, of: node)) ?? nil)
        case .measure(let id, let log, let place):
            let end =
                (try? place == 0 ? store.logs.end(of: log) : store.logs.held(place, of: log)) ?? nil
            return .measured(id, log, end)
        case .look:
            store.certificates.addDeferred()
            var holdings = Holdings()
            // Where nothing can be read, nothing new is said of it.
            guard let known = try? store.knownCounts() else { return nil }
            holdings.known = known
            holdings.damaged = (try? store.damageCount(in: nil)) ?? 0
            holdings.damageMet = store.damageMet
            holdings.isDiskFull = store.statistics.isDiskFull.load(ordering: .relaxed)
            return .looked(holdings)
        case .rewriteUnproven(let sites):
            store.rewriteUnproven(exceptOf: sites)
            return nil
        case .keepReports(let reports, let delivered):
            // Hints for the next start, as addresses are.
            if !reports.isEmpty { try? store.peers.save(reports: reports) }
            if !delivered.isEmpty { try? store.deliveries.save(delivered) }
            return nil
        case .show(let id, let node):
            // The newest comes first: by that one the node is known.
            let certificates = (try? store.certificates.all(of: node)) ?? []
            return .shown(id, certificates.map(\.encoded))
        }
    }

    private func compare(
        _ store: Store, _ id: LinkID, session: SyncSession, turn: SyncTurn?
    ) -> Input {
        var session = session
        let result: ComparisonResult
        do {
            if let turn {
                result = .outcome(try store.answer(turn, in: &session))
            } else {
                var outcome = SyncSession.Outcome()
                outcome.reply = try store.consult { try session.begin($0) }
                result = .outcome(outcome)
            }
        } catch let refusal as SyncRefusal {
            result = .refused(refusal)
        } catch {
            result = .failed
        }
        return .compared(id, session, result)
    }
}
