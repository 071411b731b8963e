// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Why a download receives nothing. The description is the reason in the server's status.
package enum DownloadObstacle: Equatable, Sendable, CustomStringConvertible {
    case noLink
    case outsideHours
    case notOffered
    case chunksUnavailable(count: Int, first: Digest)
    /// Only neighbours are connected, and they are downloading the release too.
    case awaitingGateway
    /// A peer offers the data, but its responses are slow or do not arrive.
    case unanswered

    /// Finds the obstacle to a download that has stopped advancing.
    package init(_ manifest: Digest, in exchange: ContentExchange) {
        let sources = exchange.peers.values.filter { $0.inventory.offers[manifest] != nil }
        let unavailable = exchange.unavailableChunks(manifest)
        let isFollower: Bool =
            exchange.peers.values.allSatisfy(\.isLAN) && !sources.isEmpty
            && sources.allSatisfy { $0.inventory.offers[manifest]?.isComplete == false }
        if exchange.peers.isEmpty {
            self = .noLink
        } else if !exchange.isWANOpen {
            self = .outsideHours
        } else if let first = unavailable.first {
            self =
                isFollower
                ? .awaitingGateway : .chunksUnavailable(count: unavailable.count, first: first)
        } else {
            self = sources.isEmpty ? .notOffered : .unanswered
        }
    }

    package var description: String {
        switch self {
        case .noLink: "waiting: no other server is connected"
        case .outsideHours: "waiting: content.hours allows no download from other sites now"
        case .notOffered:
            "waiting: no connected server offers this release; check the gateway's status"
        case .chunksUnavailable(let count, let first):
            "incomplete: no connected server has \(count) of the chunks (first: \("\(first)".prefix(16))); check the link, or publish the files again"
        case .awaitingGateway:
            "waiting: the rest has not reached this site; check the gateway's link and status"
        case .unanswered:
            "waiting: the link is busy, content.rate is low, or the servers that offer this release are not sending it"
        }
    }
}
