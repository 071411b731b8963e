// SPDX-License-Identifier: Apache-2.0

/// The faults of the network. The default value has none.
struct NetworkConditions {
    /// Sites that are partitioned from all others in both directions.
    var partitionedSites: Set<String> = []
    /// Sites that reach no central server, but still reach other sites.
    var cutLines: Set<String> = []
    /// Sites whose packets reach no other site.
    var outboundBlocked: Set<String> = []
    /// Sites that receive no packets from other sites.
    var inboundBlocked: Set<String> = []
    /// The indices of machines that reach no other, even within their site.
    var unplugged: Set<Int> = []
    /// Pairs of machines between which nothing passes.
    var blocked: Set<Set<Int>> = []
    /// The probability that a datagram is lost, or that a segment needs a retransmission.
    var loss: Double = 0
    /// The probability that a datagram arrives twice.
    var duplication: Double = 0
    /// The probability that a datagram is truncated.
    var truncation: Double = 0
    /// The probability that a bit flips in a link's segment.
    var corruption: Double = 0
    /// The bandwidth of each connection between sites, per direction; nil for no limit.
    var bytesPerSecond: Int?

    func allows(from: SimulatedNode, to: SimulatedNode) -> Bool {
        if unplugged.contains(from.index) || unplugged.contains(to.index) { return false }
        if !blocked.isEmpty, blocked.contains([from.index, to.index]) { return false }
        if from.site == to.site { return true }
        if from.site == "centre" || to.site == "centre",
            !cutLines.isDisjoint(with: [from.site, to.site])
        {
            return false
        }
        return partitionedSites.isDisjoint(with: [from.site, to.site])
            && !outboundBlocked.contains(from.site)
            && !inboundBlocked.contains(to.site)
    }
}
