// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// How long the logs of one scope are.
struct ScopeFrontiers: Codable, Sendable {
    let scope: String
    /// The last sequence number of each log, by `NODE.GENERATION`.
    private(set) var logs: [String: UInt64]

    /// Reads the database.
    static func all(in store: StoreReader, where isWanted: (Scope) -> Bool = { _ in true }) throws
        -> [ScopeFrontiers]
    {
        try store.readDigests { index in
            try index.scopes().filter(isWanted).map { scope in
                let logs = try index.trie(of: scope).states.map {
                    ("\($0.author.node).\($0.author.generation)", $0.frontier)
                }
                return ScopeFrontiers(
                    scope: scope.description, logs: Dictionary(logs) { first, _ in first })
            }
        }
    }

    /// Lowers each log's sequence number to that in `current`, or to 0 if the log is gone.
    mutating func limit(to current: [String: UInt64]?) {
        for (log, frontier) in logs { logs[log] = min(frontier, current?[log] ?? 0) }
    }
}

/// What a central server knows of one member, in hexadecimal. `farewell` is the member's signed
/// statement that it has left the mesh.
struct MemberRecord: Codable, Sendable {
    let certificates: [String]
    let farewell: String?
    /// Its escrowed storage keys.
    let keys: [String]

    init(_ known: KnownNode, keys: [Bytes32]) {
        certificates = ([known.certificate] + known.earlier).map { Hex.encode($0.encoded) }
        farewell = known.departure.map { Hex.encode($0) }
        self.keys = keys.map { Hex.encode($0.array) }
    }
}

/// Takes over from a central server that is leaving: responds to its `ShardHandOver`.
struct HandOverReceiver: Sendable {
    let store: StoreReader
    let engine: EngineHandle
    let departure: DepartureState

    /// The scopes in which this server has each log at least as far as `wanted`, and undamaged.
    func replicatedScopes(of wanted: [ScopeFrontiers]) throws -> [String] {
        try requireStaying()
        let scopes = Set(wanted.compactMap { Scope($0.scope) })
        let own = Dictionary(
            uniqueKeysWithValues: try ScopeFrontiers.all(in: store, where: scopes.contains)
                .map { ($0.scope, $0.logs) })
        return try wanted.filter { required in
            guard let scope = Scope(required.scope),
                store.fleetConfig.certificate.allows(.read, scope),
                required.logs.allSatisfy({ own[required.scope]?[$0.key] ?? 0 >= $0.value })
            else { return false }
            return try store.lostRecordCount(in: scope) == 0
        }.map(\.scope)
    }

    /// Stores members and their keys. Certificates and farewells are verified here.
    ///
    /// - Returns: how many were taken.
    func adopt(_ members: [MemberRecord]) throws -> Int {
        try requireStaying()
        var known: [KnownNode] = []
        for member in members {
            let certificates = member.certificates.compactMap { Hex.decode($0) }
                .compactMap { try? Certificate(decoding: $0, root: store.identity.root) }
            guard let certificate = certificates.first,
                certificate.node != store.fleetConfig.certificate.node
            else {
                continue
            }
            for certificate in certificates { try store.certificates.add(certificate) }
            for key in member.keys.compactMap({ Hex.decode($0).flatMap { Bytes32($0) } }) {
                try store.escrowedKeys.save(key, of: certificate.node)
            }
            known.append(
                KnownNode(certificate, departure: member.farewell.flatMap { Hex.decode($0) }))
        }
        engine.post(.knownNodes(known))
        return known.count
    }

    /// Refuses if this server is leaving too, because each could rely on the other and lose data.
    private func requireStaying() throws {
        guard departure.isStaying else { throw RelayFailure("its server is leaving too") }
    }
}
