// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// What binds the servers of a mesh in a namespace of counters: the article `CounterFormat`.
package enum CounterSpecification {
    /// Highest amount of one increment, of a life's total and of a value, either way: what every
    /// reader of JSON holds exactly.
    package static let amountMax = StrictJSON.integerMax
    /// Most lives of one node in a cell.
    package static let livesMax = 2048
    /// Increments that a cell names, the latest ones.
    package static let recentMax = 64
    /// Increments that a cell names because another cell names them too.
    package static let sharedMax = 64

    /// Times that a cell names a server to which a life has given rights, at most.
    package static let transfersMax = 1024

    /// Bytes of an increment in a cell, at most.
    package static let incrementBytesMax = 16
}

/// What a server does with its own cells, and no other server need do alike.
package enum CounterTuning {
    /// Lives that a cell grows to. Each increment writes its cell anew, so what it costs ends here,
    /// however often the server was started: the next life begins a cell beside the full one.
    package static let livesMax = 64
}
