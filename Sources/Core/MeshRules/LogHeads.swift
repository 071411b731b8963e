// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The heads of one node's logs in one scope, by generation.
///
/// A node gains a log with each reboot, and every transaction shares this value with the store's
/// cache. The head that changed last is kept apart, so that moving it copies none of the others.
package struct LogHeads: Sendable {
    private var others: [Life: LogHead]
    private var latest: (life: Life, head: LogHead?)?

    init(_ heads: [Life: LogHead]) { others = heads }

    /// Every head. This may copy them.
    package var all: [Life: LogHead] {
        var all: [Life: LogHead] = others
        if let latest { all[latest.life] = latest.head }
        return all
    }

    package subscript(life: Life) -> LogHead? {
        get { latest?.life == life ? latest?.head : others[life] }
        set {
            if let latest, latest.life != life { others[latest.life] = latest.head }
            latest = (life, newValue)
        }
    }
}
