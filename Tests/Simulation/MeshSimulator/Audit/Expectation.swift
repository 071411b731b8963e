// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshEngine
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// What a scenario requires of one server at one moment.
///
/// The oracle checks only records, and only after the mesh has healed. An expectation covers what
/// an operator sees meanwhile.
package struct Expectation: Sendable, Equatable, CustomStringConvertible {
    /// The facts about the server itself.
    private enum Property: String {
        case unsent, delivered, intact, carried, direct, filled
        case currentSecret = "current-secret"
    }

    /// The facts about the server and another.
    private enum Relation: String {
        case linked, unlinked, knows, revoked, seed, escrow, receipt, matches
    }

    private enum Fact: Equatable {
        case property(Property)
        case relation(Relation, to: String)
        case stock(Int64)
    }

    private let fact: Fact
    package let description: String

    /// Parses `PROPERTY`, `RELATION NODE` or `stock VALUE`.
    init?(_ words: [String]) {
        if words.count == 1, let property = Property(rawValue: words[0]) {
            fact = .property(property)
        } else if words.count == 2, let relation = Relation(rawValue: words[0]) {
            fact = .relation(relation, to: words[1])
        } else if words.count == 2, words[0] == "stock", let value = Int64(words[1]) {
            fact = .stock(value)
        } else {
            return nil
        }
        description = words.joined(separator: " ")
    }

    /// - Throws: `RunFailure` unless the server is running and the fact holds.
    func check(_ node: SimulatedNode, in fleet: Fleet, secret: MeshSecret, at now: Instant) throws {
        guard let engine = node.engine, let store = node.store else {
            throw RunFailure(reason: "expected '\(self)', but \(node.name) is down")
        }
        let holds: Bool
        switch fact {
        case .property(.unsent): holds = Self.unsentCount(engine, at: now) ?? 0 > 0
        case .property(.delivered): holds = Self.unsentCount(engine, at: now) == 0
        case .property(.carried): holds = engine.peers.contains { $0.origin.carrier != nil }
        case .property(.direct): holds = engine.peers.allSatisfy { $0.origin.carrier == nil }
        case .property(.intact): holds = try store.reader.lostRecordCount() == 0
        case .property(.filled): holds = store.reader.firstFill.isOver
        case .property(.currentSecret): holds = store.reader.identity.secrets.newest == secret
        case .stock(let value):
            holds = try CounterClients.value(of: StockAudit.key, at: node) == value
        case .relation(let relation, let name):
            guard let other = fleet.node(named: name) else {
                throw RunFailure(reason: "the scenario names '\(name)', which does not exist")
            }
            holds = try Self.holds(relation, from: node, engine: engine, store: store, to: other)
        }
        if !holds { throw RunFailure(reason: "expected '\(self)' at \(node.name)") }
    }

    private static func unsentCount(_ engine: Engine, at now: Instant) -> UInt64? {
        engine.unsent(now: now)?.values.reduce(0) { $0 + $1.count }
    }

    private static func holds(
        _ relation: Relation, from node: SimulatedNode, engine: Engine, store: Store,
        to other: SimulatedNode
    ) throws -> Bool {
        let isLinked: Bool = engine.peers.contains { $0.certificate.node == other.id }
        switch relation {
        case .linked: return isLinked
        case .unlinked: return other.isUp && !isLinked
        case .knows: return engine.membership.member(other.id) != nil
        case .revoked:
            let revocations: [Revocation] = try store.reader.allRevocations().filter {
                $0.node == other.id
            }
            return try !revocations.isEmpty
                && revocations.allSatisfy {
                    try store.reader.get($0.key, in: Revocation.scope) != nil
                }
        case .matches:
            let roots: [[Scope: Digest]?] = try [store, other.store].map {
                try $0?.reader.readDigests { index in
                    let shared: [Scope] = try index.scopes().filter { scope in
                        !scope.isBuiltIn
                            && [node, other].allSatisfy {
                                $0.identity.certificate.allows(.read, scope)
                            }
                    }
                    return Dictionary(
                        uniqueKeysWithValues: try shared.map { ($0, try index.trie(of: $0).root) })
                }
            }
            return roots[0] == roots[1]
        case .seed: return node.identity.seeds == [other.address.description]
        case .escrow:
            guard let key = node.storageKey, node.escrowAddresses.contains(other.address) else {
                return false
            }
            return try other.store?.reader.escrowedKeys.key(key.keyID, of: node.id) == key.key
        case .receipt:
            let applied = FleetReceipt(store.reader.fleetConfig.state, site: other.site)
            return try store.reader.fleetConfig.receipt(of: other.identity.certificate) == applied
        }
    }
}
