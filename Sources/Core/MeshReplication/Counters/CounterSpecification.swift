// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The limits of a `CounterCell`, the record that holds one server's contribution to a counter. All
/// servers must agree on them. See the article `CounterFormat`.
package enum CounterSpecification {
    /// The greatest magnitude of an increment, a total or a value. JSON parsers represent it
    /// exactly.
    package static let amountMax = StrictJSON.integerMax
    package static let generationsMax = 2048
    /// How many of its latest increments a cell lists, to detect duplicates.
    package static let recentMax = 64
    /// How many older increments a cell may list because another cell lists them too.
    package static let pinnedMax = 64

    /// How many transfers of the right to subtract a cell may list, over all writer generations.
    package static let transfersMax = 1024

    package static let incrementBytesMax = 16
}

/// Local limits, which may differ between servers.
package enum CounterTuning {
    /// A server starts a new cell after this many writer generations. An increment rewrites a whole
    /// cell, so this bounds the cost of a write however often the server has restarted.
    package static let generationsMax = 64
}
