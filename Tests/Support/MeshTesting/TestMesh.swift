// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Foundation
package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshRules
package import MeshSQLite
package import MeshStore
package import MeshTrust

/// A test fixture with real keys from fixed seeds, certificates, and stores in a temporary
/// directory.
package final class TestMesh {
    package var root: RootDocument
    package let roots: [SigningKey]
    package let enrol: SigningKey
    package let revoke: SigningKey
    package let secret: MeshSecret
    package let directory: String
    private let seed: UInt8
    private var nextSeed: UInt16 = 1

    package init(name: String = "test", seed: UInt8 = 0) throws {
        try Sodium.start()
        self.seed = seed
        enrol = Self.key(200, seed)
        revoke = Self.key(199, seed)
        roots = (0..<3).map { Self.key(201 + $0, seed) }
        root = RootDocument(
            name: name, created: 1_700_000_000_000, threshold: 2,
            roots: roots, enrol: [enrol.publicKey.id],
            revoke: [revoke.publicKey.id])
        secret = MeshSecret(epoch: 1, value: Self.bytes(210, seed))
        directory = NSTemporaryDirectory() + "mesh-test-\(UUID().uuidString)"
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true)
    }

    /// The next version of the root document, with the same root keys and any given replacements.
    package func rotated(
        enrol: [SigningKey]? = nil, revoke: [SigningKey]? = nil, allowlist: [Digest] = [],
        signers: [SigningKey]? = nil
    ) throws -> RootDocument {
        try root.next(
            created: 1_800_000_000_000, threshold: 2, roots: roots.map(\.publicKey.id),
            enrol: (enrol ?? [self.enrol]).map(\.publicKey.id),
            revoke: (revoke ?? [self.revoke]).map(\.publicKey.id), allowlist: Allowlist(allowlist),
            signers: signers ?? roots)
    }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    /// A fresh mesh with the same keys, which generates the same sequence of identities.
    package static func copy(of mesh: TestMesh) -> TestMesh {
        guard let copy = try? TestMesh(name: mesh.root.name, seed: mesh.seed) else {
            preconditionFailure("the original was created from the same arguments")
        }
        return copy
    }

    package static func bytes<Value: FixedBytes>(_ first: UInt8, _ second: UInt8) -> Value {
        Value(Blake2b.hash([first, second]).bytes)
    }

    package static func key(_ first: UInt8, _ second: UInt8) -> SigningKey {
        SigningKey(seed: bytes(first, second))
    }

    /// A new node's keys and certificate.
    package func identity(
        _ name: String, site: String = "s1", central: Bool = false, grants: [Grant]? = nil,
        key: SigningKey? = nil, serial: [UInt8]? = nil, needsApproval: Bool = false,
        partition: ShardRole? = nil
    ) -> DataDirectory.Identity {
        let seed = nextSeed
        nextSeed += 1
        func secret(_ use: UInt8) -> Bytes32 {
            Blake2b.hash([use, UInt8(truncatingIfNeeded: seed), UInt8(seed >> 8)]).bytes
        }
        let node = key ?? SigningKey(seed: secret(1))
        let ticketKey = SigningKey(seed: secret(2))
        let link = AgreementKey(secret: secret(3))
        let ticket = Ticket(
            key: ticketKey.publicKey.id,
            serial: serial
                ?? [UInt8](repeating: UInt8(truncatingIfNeeded: seed), count: 15)
                + [UInt8(truncatingIfNeeded: seed) &+ UInt8(seed >> 8)],
            site: site,
            node: name, isCentral: central, groups: [],
            grants: grants ?? (central ? Grant.central : Grant.edge(site: site, groups: [])),
            needsApproval: needsApproval, shard: partition)
        let file = TicketFile(
            root: root, enrol: enrol, secrets: MeshSecrets(self.secret), ticketSeed: ticketKey.seed,
            ticket: ticket,
            seeds: [])
        return DataDirectory.Identity(
            root: root, certificate: file.certificate(node: node, linkKey: link.publicKey),
            nodeKey: node, linkKey: link, secrets: MeshSecrets(self.secret), seeds: [])
    }

    /// The key with which test stores encrypt their records.
    package static var encryption: StorageCipher { StorageCipher(bytes(5, 5)) }

    /// A store on disk; the same name opens the same files again.
    package func store(
        _ identity: DataDirectory.Identity, machine: (any WatermarkStore)? = nil,
        resumedState: StoredStart? = nil, encryption: StorageCipher? = nil,
        clock: @escaping @Sendable () -> UInt64 = { 1_700_000_000_000 }
    ) throws -> Store {
        try Store(
            path: path(identity), identity: identity, lock: nil, cipher: encryption,
            wallMilliseconds: clock, watermarkStore: machine, resumedState: resumedState)
    }

    /// Opens a store as a server does, rebuilding a corrupt database.
    package func recovering(
        _ identity: DataDirectory.Identity, at path: String? = nil,
        notify: (StorageEvent) -> Void = { _ in }
    ) throws -> RecoveringStore {
        let clock: @Sendable () -> UInt64 = { 1_800_000_000_000 }
        return try RecoveringStore.open(
            path: path ?? self.path(identity), identity: identity, cipher: nil,
            host: SQLiteHost(wallMilliseconds: clock), notify: notify
        ) {
            try Store(
                records: $0, localState: $1, identity: identity, lock: nil, wallMilliseconds: clock)
        }
    }

    /// Corrupts rows with SQL but keeps page checksums valid, as faulty memory would.
    package func corrupt(_ identity: DataDirectory.Identity, _ sql: String) throws {
        try ChecksumVFS.withChecksums(path(identity)) { try execute(sql, in: identity) }
    }

    /// Runs SQL as the sqlite3 shell would.
    package func execute(_ sql: String, in identity: DataDirectory.Identity) throws {
        var handle: OpaquePointer?
        defer { sqlite3_close_v2(handle) }
        guard sqlite3_open_v2(path(identity), &handle, SQLITE_OPEN_READWRITE, nil) == SQLITE_OK,
            sqlite3_exec(handle, sql, nil, nil, nil) == SQLITE_OK
        else { throw StoreError.closed }
    }

    package func path(_ identity: DataDirectory.Identity) -> String {
        "\(directory)/\(identity.certificate.ticket.node).sqlite"
    }

    /// The write that defines a namespace, as an operator has signed it.
    package func define(
        _ namespace: String, _ policy: NamespacePolicy, retention: Retention = .forever,
        created: UInt64 = 1_700_000_000_000
    ) throws -> Write {
        let document = PolicyDocument(
            of: namespace, policy, retention: retention, created: created, key: enrol,
            mesh: root.meshID)
        return Write(.put, try NamespacePolicy.key(of: namespace), body: document.encoded)
    }

    /// A centre's store that knows the given namespaces.
    package func centre(_ namespaces: [String: NamespacePolicy]) async throws -> Store {
        let store = try store(identity("centre", site: "hq", central: true))
        for (name, policy) in namespaces.sorted(by: { $0.key < $1.key }) {
            _ = try await store.writer.write(
                WriteRequest(
                    scope: NamespacePolicy.scope,
                    writes: [try define(name, policy)]))
        }
        return store
    }
}

extension RecordIndex {
    package func logs(of scope: Scope) throws -> [LogState] { try trie(of: scope).states }
}

extension NamespacePolicy {
    package static let menu = NamespacePolicy(audience: .all, writers: .central, merge: .register)
    package static let prices = NamespacePolicy(audience: .site, writers: .site, merge: .register)
    package static let orders = NamespacePolicy(audience: .site, writers: .site, merge: .log)
}

extension Store {
    @discardableResult
    package func put(_ scope: Scope, _ key: String, _ text: String) async throws -> Receipt {
        let write = Write(
            .put, try RecordKey(key), contentType: "text/plain", body: Array(text.utf8))
        let receipts = try await self.writer.write(WriteRequest(scope: scope, writes: [write]))
        guard let receipt = receipts.first else { throw StoreError.closed }
        return receipt
    }

    /// Reads one value as text; nil if there is none.
    package func text(_ scope: Scope, _ key: String) throws -> String? {
        try reader.get(RecordKey(key), in: scope)?.value.map {
            String(decoding: $0.record.body, as: UTF8.self)
        }
    }

    /// The messages that replicate a whole scope to an empty store.
    package func allCommits(of scope: Scope) throws -> [CommitsMessage] {
        var messages: [CommitsMessage] = []
        for log in try reader.readDigests({ try $0.logs(of: scope) }).sorted(by: {
            $0.author < $1.author
        }) {
            var rest: StreamRequest? = .tail(scope, log.author, after: 0)
            while let request = rest {
                let chunk = try reader.streams.next(request)
                messages += chunk.messages
                rest = chunk.rest
            }
        }
        return messages
    }

    package func root(of scope: Scope) throws -> Digest {
        try reader.readDigests { try $0.trie(of: scope).root }
    }

    /// Runs anti-entropy with another store until both agree.
    ///
    /// - Returns: The rounds and the bytes of their messages, or nil if `roundsMax` was not enough.
    package func reconcile(
        with other: Store, roundsMax: Int = 8
    ) async throws -> (rounds: Int, bytes: Int)? {
        for certificate in try reader.certificates.all() {
            try other.reader.certificates.add(certificate)
        }
        for certificate in try other.reader.certificates.all() {
            try reader.certificates.add(certificate)
        }
        let (own, peer) = (reader.identity.certificate, other.reader.identity.certificate)
        var bytes = 0
        for round in 1...roundsMax {
            try await send(other.backfills(from: self), to: other)
            try await other.send(backfills(from: other), to: self)
            let salt = Salt(Sodium.random(32))
            let mayShare: @Sendable (Scope) -> Bool = {
                own.allows(.read, $0) && peer.allows(.read, $0)
            }
            var initiator = SyncSession(role: .initiator, salt: salt, mayShare: mayShare)
            var responder = SyncSession(role: .responder, salt: salt, mayShare: mayShare)
            var turn = try reader.readDigests { try initiator.begin($0) }
            var streams: (mine: [StreamRequest], theirs: [StreamRequest]) = ([], [])
            while true {
                bytes += turn.encoded.count
                let request = try SyncMessage(decoding: turn.encoded)
                let response = try other.reader.readDigests { try responder.receive(request, $0) }
                streams.theirs += response.streams
                bytes += response.reply.encoded.count
                let reply = try SyncMessage(decoding: response.reply.encoded)
                let outcome = try reader.readDigests { try initiator.receive(reply, $0) }
                streams.mine += outcome.streams
                if outcome.isInSync { return (round, bytes) }
                if outcome.reply.parts.isEmpty { break }
                turn = outcome.reply
            }
            try await send(streams.mine, to: other)
            try await other.send(streams.theirs, to: self)
        }
        return nil
    }

    private func backfills(from peer: Store) -> [StreamRequest] {
        reader.historyGaps.filter { $0.key.author.node == peer.reader.author.node }
            .map {
                .backfill(
                    $0.key.scope, $0.key.author, after: $0.value.lowerBound - 1,
                    through: $0.value.upperBound)
            }
    }

    /// - Parameter turn: How many times the stores have sent each other `IngestOutcome.evidence`.
    private func send(_ requests: [StreamRequest], to other: Store, turn: Int = 0) async throws {
        guard turn < 100 else { throw EndlessExchange() }
        var evidence: [StreamRequest] = []
        for request in requests {
            var rest: StreamRequest? = request
            while let next = rest {
                let isNeighbour: Bool = reader.identity.certificate.ticket.sharesClients(
                    with: other.reader.identity.certificate.ticket)
                let chunk = try self.reader.streams.next(isNeighbour ? next.withRetryHistory : next)
                for message in chunk.messages {
                    let decoded = try CommitsMessage(decoding: message.encoded)
                    let received = ReceivedCommits(
                        decoded,
                        from: decoded.author.node == reader.author.node
                            ? .author : isNeighbour ? .neighbour : .otherSite)
                    let outcomes = try await withCheckedThrowingContinuation { continuation in
                        other.writer.ingest([received]) { continuation.resume(with: $0) }
                    }
                    evidence += outcomes.flatMap(\.replies)
                    _ = try await writer.ingest(outcomes.flatMap(\.losingCommits))
                }
                rest = chunk.rest
            }
        }
        if !evidence.isEmpty { try await other.send(evidence, to: self, turn: turn + 1) }
    }
}

/// Two stores keep sending each other evidence without converging.
private struct EndlessExchange: Error {}
