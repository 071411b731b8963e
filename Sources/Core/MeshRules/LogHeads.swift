// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The heads of one node's logs in one scope, by generation.
///
/// A node gains a log with each reboot, and every transaction shares this value with the store's
/// cache. The head that changed last is kept apart, so that moving it copies none of the others.
package struct LogHeads: Sendable {
    private var others: [WriterGeneration: LogHead]
    private var latest: (generation: WriterGeneration, head: LogHead?)?

    init(_ heads: [WriterGeneration: LogHead]) { others = heads }

    /// Every head. This may copy them.
    package var all: [WriterGeneration: LogHead] {
        var all: [WriterGeneration: LogHead] = others
        if let latest { all[latest.generation] = latest.head }
        return all
    }

    package subscript(generation: WriterGeneration) -> LogHead? {
        get { latest?.generation == generation ? latest?.head : others[generation] }
        set {
            if let latest, latest.generation != generation {
                others[latest.generation] = latest.head
            }
            latest = (generation, newValue)
        }
    }
}
