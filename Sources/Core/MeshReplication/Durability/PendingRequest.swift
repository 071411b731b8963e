// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The position of a write in the log of a scope.
package struct LogPosition: Hashable, Sendable {
    package let scope: Scope
    package let dot: Dot

    package init(scope: Scope, dot: Dot) {
        self.scope = scope
        self.dot = dot
    }
}

/// What a client presents to learn the outcome of a request that has not reached its level.
package struct PendingRequest: Hashable, Sendable {
    package let positions: [LogPosition]

    package init(positions: [LogPosition]) { self.positions = positions }
}
