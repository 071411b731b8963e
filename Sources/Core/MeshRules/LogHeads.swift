// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The heads (current ends) of one node's logs in one scope, by writer generation.
///
/// A node gains a log with each reboot, and every transaction shares this value with the store's
/// cache. The last changed head is kept outside the dictionary, so updates cause no copy-on-write.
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
