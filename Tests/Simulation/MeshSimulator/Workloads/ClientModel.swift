// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Generates random client requests, and maps the values that servers return back to those writes.
///
/// A client reads all values of a key and then writes it. The oracle learns only what the client
/// saw.
final class ClientModel {
    /// The namespaces that the centre creates at the start.
    static let namespaces: [String: NamespacePolicy] = [
        "notes": NamespacePolicy(audience: .all, writers: .any, merge: .register),
        "prices": NamespacePolicy(audience: .all, writers: .central, merge: .register),
        "orders": NamespacePolicy(audience: .site, writers: .site, merge: .log),
        "desk": NamespacePolicy(audience: .site, writers: .site, merge: .register),
        "stock": NamespacePolicy(audience: .site, writers: .site, merge: .counter),
        "cards": NamespacePolicy(audience: .all, writers: .any, merge: .fields),
        CounterClients.namespace: NamespacePolicy(audience: .site, writers: .any, merge: .counter),
        TTLClients.namespace: NamespacePolicy(audience: .site, writers: .site, merge: .register),
        ReceiptClients.namespace: NamespacePolicy(audience: .site, writers: .site, merge: .log),
    ]

    /// The namespaces that their own clients check instead of the oracle.
    static let checkedElsewhere: Set<String> = [
        CounterClients.namespace, TTLClients.namespace, ReceiptClients.namespace,
    ]

    /// The scope that every server writes.
    static let notes = Scope(namespace: "notes", audience: .all)

    /// Valid but mutually conflicting policies for the namespace `club`.
    static let definitions = [
        NamespacePolicy(audience: .all, writers: .any, merge: .register),
        NamespacePolicy(audience: .site, writers: .site, merge: .register),
        NamespacePolicy(audience: .all, writers: .any, merge: .log),
    ]

    /// A request, with the oracle's IDs for its writes.
    struct Prepared {
        let request: WriteRequest
        /// The cells that each write of the request changes. Each field of an object is a cell.
        let parts: [[Part]]
        /// Whether the request may be retried at another server of the site.
        let allowsFailover: Bool
        let hasCondition: Bool

        struct Part {
            let cell: Oracle.Cell
            let id: Oracle.WriteID
        }

        var ids: [Oracle.WriteID] { parts.flatMap { $0.map(\.id) } }
    }

    let history: History
    private var keyCount = 0
    /// The increments requested for each counter.
    ///
    /// The n-th adds 2ⁿ, so the value reveals which of them were applied.
    var increments: [Oracle.Cell: [Oracle.WriteID]] = [:]
    /// Describes the latest request for verbose output.
    private(set) var summary = ""

    init(history: History) { self.history = history }

    static func cell(_ scope: Scope, _ key: RecordKey) -> Oracle.Cell {
        Oracle.Cell(scope: scope.description, key: key.description)
    }

    /// Reads every value in a store, except those of system namespaces.
    func readAll(_ store: Store) throws -> [Oracle.Cell: [Oracle.WriteID]] {
        var all: [Oracle.Cell: [Oracle.WriteID]] = [:]
        for scope in try store.reader.scopes() where !scope.namespace.hasPrefix("_") {
            var after: RecordKey?
            while true {
                let page = try store.reader.states(scope, after: after, limit: 200)
                for state in page {
                    for (cell, values) in visibleWrites(state, of: state.key, in: scope)
                    where !values.isEmpty {
                        all[cell] = values
                    }
                }
                guard page.count == 200, let last = page.last else { break }
                after = last.key
            }
        }
        return all
    }

    // MARK: Writing

    /// Generates a request, or returns nil if the node may not write or there is nothing to do.
    func request(
        _ node: SimulatedNode, _ store: Store, namespace: String,
        random: inout SeededGenerator
    ) throws -> Prepared? {
        guard let policy = try store.reader.policies.current(of: namespace) else { return nil }
        let isCentral = node.identity.certificate.ticket.isCentral
        if policy.writers == .central, !isCentral { return nil }
        let scope = policy.scope(of: namespace, site: node.site)
        summary = ""
        switch policy.merge {
        case .counter: return try counterRequest(node, store, scope: scope, random: &random)
        case .fields: return try objectRequest(node, store, scope: scope, random: &random)
        case .register, .log: break
        }
        let count = random.next() % 6 == 0 ? 1 + Int(random.next() % 20) : 1
        var shown: [RecordKey: [Oracle.WriteID]] = [:]
        var writes: [Write] = []
        var parts: [[Prepared.Part]] = []
        for _ in 0..<count {
            let (key, kind) = try chooseWrite(policy.merge, &random)
            let state = try store.reader.get(key, in: scope)
            let isFirst = shown[key] == nil
            let cell = Self.cell(scope, key)
            let seen = shown[key] ?? self.visibleWrites(state, of: key, in: scope)[cell] ?? []
            if policy.merge == .log, !isFirst || state != nil { continue }
            // Deleting a missing key would write nothing.
            if kind == .delete, seen.isEmpty { continue }
            if isFirst { history.observe(cell, shows: seen, at: node) }
            summary += "\(node.name) writes \(kind) of \(cell), having seen \(seen); "
            let id = history.oracle.write(
                cell, policy.merge == .log ? .log : .register, isDeletion: kind == .delete,
                saw: seen, on: node.index)
            shown[key] = kind == .put ? [id] : []
            writes.append(
                Write(
                    kind, key, body: kind == .put ? Array("w\(id)".utf8) : [],
                    condition: condition(state, isFirst, random: &random)))
            parts.append([Prepared.Part(cell: cell, id: id)])
        }
        guard !writes.isEmpty else { return nil }
        let isIdempotent = random.next() % 3 == 0
        return prepare(writes, parts, in: scope, isIdempotent: isIdempotent)
    }

    func prepare(
        _ writes: [Write], _ parts: [[Prepared.Part]], in scope: Scope, isIdempotent: Bool,
        allowsFailover: Bool = true
    ) -> Prepared {
        var request = WriteRequest(scope: scope, writes: writes)
        if isIdempotent {
            keyCount += 1
            let ids = parts.flatMap { $0.map(\.id) }
            request.idempotency = ("n\(keyCount)", Blake2b.hash(Array("\(ids)".utf8)))
        }
        return Prepared(
            request: request, parts: parts, allowsFailover: allowsFailover,
            hasCondition: writes.contains { $0.condition != .none })
    }

    func withIdempotencyKey(_ prepared: Prepared) -> Prepared {
        prepare(
            prepared.request.first.writes, prepared.parts, in: prepared.request.scope,
            isIdempotent: true, allowsFailover: prepared.allowsFailover)
    }

    func addToSummary(_ text: String) { summary += text }

    private func chooseWrite(
        _ merge: MergeKind, _ random: inout SeededGenerator
    ) throws -> (RecordKey, Record.Kind) {
        // A log accepts each key only once. Registers use few keys, to provoke conflicts.
        let number = merge == .log ? random.next() % 1_000_000 : random.next() % 6
        let kind: Record.Kind = merge == .register && random.next() % 6 == 0 ? .delete : .put
        return (try RecordKey(merge == .log ? "w/\(number)" : "k/\(number)"), kind)
    }

    private func condition(
        _ state: KeyState?, _ isFirst: Bool, random: inout SeededGenerator
    ) -> Write.Condition {
        guard random.next() % 3 == 0, isFirst else { return .none }
        guard let state else { return .hasNoValue }
        switch random.next() % 4 {
        case 0 where state.value != nil: return .hasValue
        case 1: return .differs(["another"])
        default: return .matches([state.etag])
        }
    }
}
