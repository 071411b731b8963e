// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How much a store holds, and what is wrong with it.
package struct Holdings: Sendable {
    /// How many records of each scope are known, the superseded among them.
    package var known: [Scope: UInt64] = [:]
    /// Places whose records have rotted, and wait to be fetched again.
    package var damaged = 0
    /// How often rot was met since the start.
    package var damageMet = 0
    /// Whether the last write failed for want of room.
    package var isDiskFull = false

    /// Holds nothing.
    package init() {}
}
