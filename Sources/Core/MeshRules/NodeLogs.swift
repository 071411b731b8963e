// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

package struct NodeLogsID: Hashable, Sendable {
    package let scope: Scope
    package let node: NodeID

    package init(scope: Scope, node: NodeID) {
        self.scope = scope
        self.node = node
    }
}

/// The logs of one node in one scope. There is one for each writer generation, which is a period in
/// which the node appends to the same logs.
package struct NodeLogs: Sendable {
    package private(set) var heads: LogHeads
    /// Records which earlier generations each generation had seen.
    package private(set) var generations: NodeGenerations
    /// Whether none of the logs has a fork or a corrupt record.
    package private(set) var isIntact: Bool

    package init(_ heads: [WriterGeneration: LogHead]) {
        self.heads = LogHeads(heads)
        generations = NodeGenerations(
            heads.mapValues(\.lineage), forkStarts: heads.compactMapValues(\.forkStart))
        isIntact = heads.values.allSatisfy(\.isIntact)
    }

    package mutating func set(_ generation: WriterGeneration, _ head: LogHead) {
        let old: LogHead? = heads[generation]
        heads[generation] = head
        isIntact = isIntact && head.isIntact
        if old?.lineage ?? [] != head.lineage || old?.forkStart != head.forkStart {
            generations.set(generation, inherits: head.lineage, forkStart: head.forkStart)
        }
    }

    /// Replaces the heads of some logs; nil removes a log.
    package mutating func replace(_ changed: [WriterGeneration: LogHead?]) {
        for (generation, head) in changed {
            set(generation, head ?? .none)
            if head == nil { heads[generation] = nil }
        }
        isIntact = heads.all.values.allSatisfy(\.isIntact)
    }
}
