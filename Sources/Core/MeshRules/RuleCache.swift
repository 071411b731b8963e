// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Decoded policies and counter sums, which each `RecordTransaction` of a store passes to the next.
///
/// An entry has the hashes of its source records, and is used only if the transaction has read the
/// same ones. So nothing has to be invalidated, and an empty cache gives the same results.
package struct RuleCache: Sendable {
    /// The policies of a namespace, with the one for new writes first.
    final class Policies: Sendable {
        /// The key that stores the policies; nil for a system namespace, whose policy is built in.
        let key: KeyName?
        let sourceHashes: [Digest]
        let documents: [PolicyDocument]
        let identified: [Workspace.IdentifiedPolicy]

        init(of namespace: String, in keys: [KeyName: [RecordVersion]], root: RootDocument) {
            key = SystemNamespaces.policyKey(of: namespace)
            let versions: [RecordVersion] = key.flatMap { keys[$0] } ?? []
            sourceHashes = versions.map(\.id)
            documents = PolicyDocument.ordered(versions.map(\.record.body), root: root)
            if let builtIn = SystemNamespaces.policy(of: namespace) {
                identified = [Workspace.IdentifiedPolicy(id: .builtIn, policy: builtIn)]
            } else {
                identified = documents.map {
                    Workspace.IdentifiedPolicy(
                        id: $0.policy.id(for: namespace, in: root.meshID), policy: $0.policy)
                }
            }
        }
    }

    /// The limit of `CounterSummary.size` for all counters together, which is about 4 MB.
    private static let counterSizeMax: Int = 250_000

    private var namespaces: BoundedCache<String, Policies> = BoundedCache(capacity: 4096)
    private var counters: [KeyName: CounterSummary] = [:]
    private var counterSize: Int = 0

    package init() {}

    mutating func policies(
        of namespace: String, in keys: [KeyName: [RecordVersion]], root: RootDocument
    ) -> Policies {
        if let cached = namespaces[namespace] {
            let versions: [RecordVersion] = cached.key.flatMap { keys[$0] } ?? []
            if versions.elementsEqual(cached.sourceHashes, by: { $0.id == $1 }) { return cached }
        }
        let decoded = Policies(of: namespace, in: keys, root: root)
        namespaces[namespace] = decoded
        return decoded
    }

    func subtotal(of counter: KeyName) -> CounterSummary? { counters[counter] }

    /// Caches a subtotal of a counter, unless the cached subtotal is still valid.
    ///
    /// A counter is the sum of its *cells*. A cell is a record that holds one node's increments,
    /// and it can gain an entry each time the node reboots. At 64 entries the cell is full, and the
    /// node starts another cell. The subtotal avoids adding up the full cells on every increment.
    mutating func cacheSubtotal(_ counter: KeyName, live: [RecordVersion], writer: WriterGeneration)
    {
        guard live.count > 1, live.contains(where: { $0.cell?.isFull == true }),
            counters[counter]?.isCurrent(for: live) != true
        else { return }
        if counterSize > Self.counterSizeMax { (counters, counterSize) = ([:], 0) }
        let subtotal = CounterSummary(of: live, writer: writer)
        counterSize += subtotal.size - (counters.updateValue(subtotal, forKey: counter)?.size ?? 0)
    }
}
