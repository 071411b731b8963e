// SPDX-License-Identifier: Apache-2.0

import MeshTrust

/// Warns when a restore selects sites that the backed-up server did not replicate.
///
/// That server's enrolment ticket names its site or, for a shard, its hash range of sites.
struct BackupCoverage {
    let ticket: Ticket

    /// Warns if the backup cannot hold a selected site. If the backup is of one shard of the
    /// centre, the command's result is also marked as partial.
    ///
    /// - Parameter site: a name, or `*` for all.
    func reportGap(selecting site: String) {
        guard site != ticket.defaultSite else { return }
        guard let range = ticket.servedRange else {
            return Console.warn("the backup holds only what the site \(ticket.site) receives")
        }
        guard site == "*" ? range != .all : !range.contains(site: site) else { return }
        let (low, high): (UInt16, UInt16) = (range.slots.lowerBound, range.slots.upperBound)
        var others: [SiteRange] = []
        if low > 0 { others.append(SiteRange(0...(low - 1))) }
        if high < UInt16.max { others.append(SiteRange((high + 1)...UInt16.max)) }
        let missing: String = others.map(\.description).joined(separator: ", ")
        Console.warn(
            "the backup of shard \(ticket.site) lacks the sites in \(missing); restore them from the backups of their shards"
        )
        PartialResponses.note(missing: missing)
    }
}
