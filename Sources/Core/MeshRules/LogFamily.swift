// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Identifies the logs of one node in one scope.
package struct FamilyName: Hashable, Sendable {
    package let scope: Scope
    package let node: NodeID

    package init(scope: Scope, node: NodeID) {
        self.scope = scope
        self.node = node
    }
}

/// The logs of one node in one scope. There is one for each writer generation, which is a period in
/// which the node appends to the same logs.
package struct Family: Sendable {
    package private(set) var heads: LogHeads
    /// Records which earlier generations each generation had seen.
    package private(set) var lives: Lives
    /// Whether none of the logs has a fork or a corrupt record.
    package private(set) var isWhole: Bool

    package init(_ heads: [Life: LogHead]) {
        self.heads = LogHeads(heads)
        lives = Lives(heads.mapValues(\.inherits), forks: heads.compactMapValues(\.forksAt))
        isWhole = heads.values.allSatisfy(\.isWhole)
    }

    package mutating func set(_ life: Life, _ head: LogHead) {
        let old: LogHead? = heads[life]
        heads[life] = head
        isWhole = isWhole && head.isWhole
        if old?.inherits ?? [] != head.inherits || old?.forksAt != head.forksAt {
            lives.set(life, inherits: head.inherits, forksAt: head.forksAt)
        }
    }

    /// Replaces the heads of some logs; nil removes a log.
    package mutating func replace(_ changed: [Life: LogHead?]) {
        for (life, head) in changed {
            set(life, head ?? .none)
            if head == nil { heads[life] = nil }
        }
        isWhole = heads.all.values.allSatisfy(\.isWhole)
    }
}
