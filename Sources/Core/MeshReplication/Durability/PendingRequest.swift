// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What a client presents to learn the outcome of a request that has not reached its level.
package struct PendingRequest: Hashable, Sendable {
    /// The request's share of one scope.
    package struct Part: Hashable, Sendable {
        package let scope: Scope
        /// The versions that the request wrote or relied on, with each author's last one in front.
        /// Replicas are asked for the whole scope, so these only show whether this server has lost
        /// the request.
        package var dots: [Dot]
        /// This server's logs on which the request only relied. In its other logs, the last
        /// version stands for its whole commit.
        package let reliedOn: Set<Author>
        /// Whether `dots` omits versions, so that only a server that has lost nothing holds it.
        package let isShortened: Bool

        package init(
            scope: Scope, dots: [Dot], reliedOn: Set<Author> = [], isShortened: Bool = false
        ) {
            self.reliedOn = reliedOn
            self.isShortened = isShortened
            self.scope = scope
            self.dots = dots
        }
    }

    package let parts: [Part]
    /// When the request was stored, on this server's monotonic clock; nil if that is unknown.
    package let time: Instant?

    package init(parts: [Part], time: Instant?) {
        self.parts = parts
        self.time = time
    }
}
