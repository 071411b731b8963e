// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Sends the centre the records that a revocation or a fork discarded at this server.
///
/// The response is a replicated record (see `RemoteInquiries`). If the data were erased later, that
/// copy would remain. It is therefore encrypted with ephemeral keys, so that nobody can read it
/// after the transfer.
final class DiscardTransfer: Sendable {
    /// A piece of an export: the responder's ephemeral public `key`, and the ciphertext in `box`.
    struct Chunk: Codable {
        let key: Data
        let box: Data
    }

    private let store: StoreReader
    private let clock: any NodeClock
    /// The export in progress, with the subject of the inquiry that continues it.
    private let current: Mutex<(subject: String, rest: DiscardExport)?> = Mutex(nil)

    init(store: StoreReader, clock: any NodeClock) {
        self.store = store
        self.clock = clock
    }

    /// Serves one chunk. The request's subject is `INDEX PUBLIC_KEY INCIDENT NAMESPACE`.
    func chunk(for subject: String) throws -> Chunk {
        let words: [String] = subject.split(separator: " ").map(String.init)
        let key: AgreementKey = Self.ephemeralKey()
        guard words.count == 4, let index = UInt32(words[0]),
            let cipher = Self.cipher(key, Hex.decode(words[1]) ?? [])
        else { throw MeshError(.badSubject, "the request for discarded records is malformed") }
        let export: DiscardExport? =
            index == 0
            ? try DiscardExport(words[2], namespace: words[3], from: store)
            : current.withLock { $0?.subject == subject ? $0?.rest : nil }
        guard var export else {
            throw MeshError(.busy, "a restart or another export has ended this one")
        }
        let bytes: [UInt8] = try export.nextChunk()
        let next: String = (["\(index &+ 1)"] + words.dropFirst()).joined(separator: " ")
        current.withLock { $0 = bytes.isEmpty ? nil : (next, export) }
        Task { [self] in
            try await clock.sleep(for: .seconds(60))
            current.withLock { if $0?.subject == next { $0 = nil } }
        }
        return Chunk(key: Data(key.publicKey.array), box: Data(cipher.encrypt(bytes)))
    }

    fileprivate static func ephemeralKey() -> AgreementKey {
        AgreementKey(secret: Blake2b.hash(Sodium.random(32)).bytes)
    }

    fileprivate static func cipher(_ own: AgreementKey, _ peer: [UInt8]) -> StorageCipher? {
        Bytes32(peer).flatMap(own.agree).map { StorageCipher(Blake2b.hash($0.array).bytes) }
    }
}

extension RemoteInquiries {
    package typealias ExportBody = @Sendable (([UInt8]) async throws -> Void) async throws -> Void

    /// Fetches discarded records from this server or another. It throws before it returns the body
    /// if the server is unreachable or has nothing to export.
    package func exportDiscarded(_ incident: String, namespace: String, from server: String)
        async throws -> ExportBody
    {
        _ = try ScopeResolver(store: store).resolve(namespaces: [namespace], sites: [])
        let selection: String = "\(incident) \(namespace)"
        guard selection.utf8.count <= 160, selection.split(separator: " ").count == 2 else {
            throw MeshError(.badQuery, "name one incident and one namespace")
        }
        let target: Certificate = try await certificate(of: server)
        if target.node == store.author.node {
            let export = try DiscardExport(incident, namespace: namespace, from: store)
            return { write in
                var rest: DiscardExport = export
                while case let bytes = try rest.nextChunk(), !bytes.isEmpty {
                    try await write(bytes)
                }
            }
        }
        try Inquiries.requireCentre(store, "can query others")
        guard !store.revoked.contains(target) else {
            throw MeshError(
                .badQuery, "\(server) is revoked; name a server that reported the incident")
        }
        let key: AgreementKey = DiscardTransfer.ephemeralKey()
        let first: [UInt8] = try await fetch(0, of: selection, from: target, key: key)
        return { write in
            var bytes: [UInt8] = first
            for index in 1... {
                if bytes.isEmpty { return }
                try await write(bytes)
                bytes = try await self.fetch(index, of: selection, from: target, key: key)
            }
        }
    }

    private func fetch(
        _ index: Int, of selection: String, from target: Certificate, key: AgreementKey
    ) async throws -> [UInt8] {
        let subject: String = "\(index) \(Hex.encode(key.publicKey.array)) \(selection)"
        let reply: Reply = try await exchange(
            Inquiry(number: .random(in: .min ... .max), .discarded, subject: subject), with: target)
        guard reply.status == 200 else {
            throw try JSONDecoder().decode(Problem.self, from: Data(reply.body))
        }
        let chunk = try JSONDecoder().decode(DiscardTransfer.Chunk.self, from: Data(reply.body))
        guard let bytes = DiscardTransfer.cipher(key, Array(chunk.key))?.decrypt(Array(chunk.box))
        else {
            throw MeshError(
                .unanswered, "the response of \(target.ticket.node) cannot be decrypted")
        }
        return bytes
    }
}
