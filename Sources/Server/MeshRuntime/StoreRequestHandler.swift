// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
package import MeshEngine
package import MeshReplication
package import MeshStore
internal import MeshTrust
internal import Synchronization

/// Performs the engine's store requests. It blocks on the disk.
///
/// A failure is reported to the store's observers. The engine gets an empty or negative response,
/// and a later anti-entropy round or link repeats the request.
package struct StoreRequestHandler {
    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    package init(writer: StoreWriter) { self.writer = writer }

    /// Returns nil if the engine expects no response.
    package func respond(to request: StoreRequest) -> Input? {
        switch request {
        case .computeSync(let link, var session, let peerMessage):
            let result: SyncStepResult = computeSync(&session, peerMessage)
            return .syncComputed(link, session, result)
        case .readStream(let link, let stream):
            let page = store.attempt("read commits for a peer") { try store.streams.next(stream) }
            return .streamRead(link, page?.messages ?? [], rest: page?.rest)
        case .saveCertificate(let link, let bytes):
            return .certificateVerified(link, saveCertificate(bytes))
        case .findCertificates(let link, let node):
            let certificates = store.attempt("read a certificate") {
                try store.certificates.all(of: node)
            }
            return .certificatesFound(link, certificates?.map(\.encoded) ?? [])
        case .verifyRevocation(let link, let bytes):
            return .revocationVerified(link, isValid: revoke(bytes))
        case .escrowKey(let link, let node, let key):
            let keyID: Digest? = store.attempt("save a peer's escrowed key") {
                try store.escrowedKeys.save(key, of: node)
                return StorageCipher.keyID(of: key)
            }
            return .keyEscrowed(link, keyID)
        case .findEscrowedKey(let link, let node, let keyID):
            let key = store.attempt("read a peer's escrowed key") {
                try store.escrowedKeys.key(keyID, of: node)
            }
            return .escrowedKeyFound(link, key ?? nil)
        case .findCommit(let link, let log, let sequence):
            let result: CommitLookup? = store.attempt("read a log's position") {
                try store.logs.completeCommit(at: sequence, of: log)
            }
            return .commitFound(link, log, sequence, result ?? .unavailable)
        case .readPage(let barrier, let request):
            let page = store.attempt("list a scope's records") { try store.barriers.page(request) }
            return .pageRead(barrier, page ?? nil)
        case .checkListing(let link, let listing):
            let check = store.attempt("check a peer's records") {
                try store.barriers.check(listing)
            }
            return .listingChecked(link, listing, check)
        case .countRecords:
            return store.attempt("count the records", recordCounts).map(Input.storeCounted)
        case .listCounterScopes(let number, let sites):
            let scopes: [Scope]? = store.attempt("list the counter scopes") {
                try store.rights.allCounterScopes(including: sites)
            }
            guard let scopes else { return nil }
            return .counterScopesListed(
                CounterListing(number: number, counters: scopes, rights: store.rights.rightsScope))
        case .saveAddress(let node, let address):
            store.attempt("save a peer's address") { try store.peers.remember(node, at: address) }
        case .saveDeparture(let node, let message):
            store.attempt("save a peer's departure") {
                try store.peers.recordDeparture(of: node, message: message)
            }
        case .saveSilence(let node, let last):
            store.attempt("save a silence") { try store.peers.recordSilence(of: node, last: last) }
        case .restoreRights(let node): writer.restoreRights(of: node)
        case .rewriteUnsigned(let sites): writer.rewriteUnsigned(exceptOf: sites)
        case .saveReports(let reports, let delivered):
            store.attempt("save the peers' reports") {
                if !reports.isEmpty { try store.peers.save(reports: reports) }
            }
            store.attempt("save the centre's confirmations") {
                if !delivered.isEmpty { try store.deliveries.save(delivered) }
            }
        }
        return nil
    }

    /// Computes the reply to a peer's anti-entropy message, or for nil the opening of a round.
    private func computeSync(_ session: inout SyncSession, _ peerMessage: SyncMessage?)
        -> SyncStepResult
    {
        let result: SyncStepResult? = store.attempt("compare digests with a peer") {
            do {
                if let peerMessage {
                    var outcome: SyncSession.Outcome = try store.answer(peerMessage, in: &session)
                    if let agreement = outcome.scopeAgreement, !session.awaitedScopes.isEmpty {
                        outcome.equalScopes = try store.readDigests { [session] index in
                            try session.awaitedScopes.filter {
                                try agreement.isEqual($0, in: index) == true
                            }
                        }
                    }
                    return .outcome(outcome)
                }
                var outcome = SyncSession.Outcome()
                outcome.reply = try store.readDigests { try session.begin($0) }
                return .outcome(outcome)
            } catch let refusal as SyncViolation { return .refused(refusal) }
        }
        return result ?? .failed
    }

    /// - Returns: nil if the certificate is invalid, or could not be saved.
    private func saveCertificate(_ bytes: [UInt8]) -> Certificate? {
        // The engine counts an invalid certificate against the peer that sent it.
        guard let certificate = try? Certificate(decoding: bytes, root: store.identity.root) else {
            return nil
        }
        return store.attempt("save a certificate") {
            try store.certificates.addOrDefer(certificate)
            return certificate
        }
    }

    /// - Returns: whether the revocation is valid.
    private func revoke(_ bytes: [UInt8]) -> Bool {
        // The engine counts an invalid revocation against the peer that sent it.
        guard let revocation = try? Revocation(decoding: bytes, root: store.identity.root) else {
            return false
        }
        writer.revocations.add(revocation) { [store] result in
            // A server that is leaving the mesh cannot write the revocation as a record of its own.
            // That is no failure, because replication still brings it the sender's record.
            if case .failure(.leaving) = result { return }
            store.report(result, of: "save a revocation")
        }
        return true
    }

    private func recordCounts() throws -> StoreCounts {
        // This request is periodic, so it also retries the certificates that a full disk refused.
        store.certificates.addDeferred()
        var counts = StoreCounts()
        counts.records = try store.knownCounts()
        counts.corruptRecords = try store.lostRecordCount(in: nil)
        counts.corruptionEvents = store.corruptionEvents
        counts.isDiskFull = store.statistics.isDiskFull.load(ordering: .relaxed)
        // Unreadable policies must not keep the engine from learning of the corruption.
        counts.purgedScopes = store.attempt("list the scopes to purge", purgedScopes) ?? []
        return counts
    }

    private func purgedScopes() throws -> [Scope] {
        guard store.identity.certificate.ticket.isCentral else { return [] }
        let needingProofs: [KnownPolicy] = try store.policies.all().filter {
            $0.document.retention != .dropped && $0.policy.merge != .log
                && $0.document.mayPurge(at: store.nowMs)
        }
        let namespaces: Set<String> = Set(needingProofs.map(\.namespace))
        return try store.scopes().filter { namespaces.contains($0.namespace) }
    }
}

extension IngestOutcome {
    /// The outcome of commits that the store could not take. Anti-entropy fetches them again.
    package static var unavailable: IngestOutcome {
        var outcome = IngestOutcome()
        outcome.refusal = .unavailable
        return outcome
    }
}
