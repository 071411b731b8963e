// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Something that a server waits for, and that has to cross the WAN link of its site's gateway.
enum AwaitedData: Hashable, Comparable, CustomStringConvertible {
    /// The gateway answers promptly on a replication link, and the centre answers the gateway.
    case workingRoute
    /// The centre confirms a log of the site. One author's progress says nothing about another's.
    case upload(LogName)
    /// Missing records arrive, which other servers have reported having.
    case download(Scope)
    /// The files of a content release (a published set of files) arrive.
    case release(Digest)
    /// A signed report of the centre arrives. Without one, missing records would go unnoticed.
    case centreReport

    /// How long the wait may go without progress. A release gets longer, because the gateway reads
    /// its own copy of the unchanged files before it forwards the first chunk.
    var timeout: Duration {
        if case .release = self { .seconds(20) } else { .seconds(12) }
    }

    var description: String {
        switch self {
        case .workingRoute: "there is no working route through it"
        case .upload(let log): "the centre does not confirm the records of \(log.scope)"
        case .download(let scope): "the records of \(scope) do not arrive"
        case .release: "the files of a release do not arrive"
        case .centreReport: "the centre's reports do not arrive"
        }
    }
}
