// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
package import MeshTrust

/// Decides where a server stores copies of a `PermanentRecord`, such as a policy or an erasure.
///
/// A permanent record must survive even if its log is revoked or rolled back. Few servers store a
/// record for one site or one group of sites, so the centre places copies at other sites.
package struct RecordPlacement: Sendable {
    package enum Target: Hashable, Sendable {
        /// The record's own scope, from which the record has been lost.
        case original
        /// A copy for the centre, because this server may not write the original.
        case forCentre(site: String)
        /// A copy for a site that has left a group. The site no longer replicates the group's
        /// scope, but must still receive any order to erase the group's records from disk.
        case formerGroupMember(site: String)
        /// A copy from which a restored or new central server recovers the record.
        case backup(site: String)
    }

    private static let backupSiteCount: Int = 3

    /// This server's newest certificate, with the groups that it belongs to now.
    private let ownCertificate: Certificate
    /// This server's certificates with past groups included, as peers use them to check writes.
    private let ownWriteCertificates: [Certificate]
    private let fleet: FleetState
    /// For each site, the certificates of each active non-central server, the newest first.
    private let serversBySite: [String: [[Certificate]]]
    /// Every other site that was ever known, in the order of enrolment.
    private let sitesByAge: [String]
    private let ageRanks: [String: Int]

    /// - Parameters:
    ///   - ownCertificates: this server's certificates, the newest first. Returns nil if empty.
    ///   - allCertificates: every known certificate. Only a central server needs them.
    ///   - isGone: whether a server was revoked or has left.
    package init?(
        ownCertificates: [Certificate], fleet: FleetState, allCertificates: [Certificate],
        isGone: (Certificate) -> Bool
    ) {
        guard let newest = ownCertificates.first else { return nil }
        ownCertificate = fleet.withCurrentGroups(newest)
        ownWriteCertificates = ownCertificates.map(fleet.withPastGroups)
        self.fleet = fleet
        // A ticket's serial starts with its creation time, so this sorts the newest first.
        let siteCertificates: [Certificate] = allCertificates.filter { !$0.ticket.isCentral }
            .sorted { $1.ticket.serial.lexicographicallyPrecedes($0.ticket.serial) }
        let histories: [NodeID: [Certificate]] = Dictionary(grouping: siteCertificates, by: \.node)
        var serversBySite: [String: [[Certificate]]] = [:]
        var seenServerNames: Set<[String]> = []
        // A server that enrols under an existing name replaces the older one, so take the newest.
        for certificate in siteCertificates
        where seenServerNames.insert([certificate.ticket.site, certificate.ticket.node]).inserted {
            guard !isGone(certificate), let history = histories[certificate.node],
                history.first == certificate,
                newest.allows(.write, CopyCodec.statusScope(at: certificate.ticket.site))
            else { continue }
            serversBySite[certificate.ticket.site, default: []].append(history)
        }
        self.serversBySite = serversBySite
        var seenSites: Set<String> = [newest.ticket.site, newest.ticket.defaultSite]
        sitesByAge = siteCertificates.reversed().map(\.ticket.site).filter {
            seenSites.insert($0).inserted
        }
        ageRanks = Dictionary(uniqueKeysWithValues: zip(sitesByAge, 0...))
    }

    /// Where to write a permanent record again after the record has disappeared from `scope`.
    package func targetIfLost(in scope: Scope) -> Target? {
        let mayWrite: Bool =
            SystemNamespaces.policy(of: scope.namespace)?.admits(ownWriteCertificates, to: scope)
            == true
        if mayWrite, ownCertificate.allows(.read, scope) { return .original }
        return ownCertificate.ticket.isCentral ? nil : .forCentre(site: ownCertificate.ticket.site)
    }

    /// The copies that every permanent record of a scope needs.
    package func copies(for scope: Scope) -> [Target] {
        switch scope.audience {
        case .all: return []
        case .site(let site):
            return ownCertificate.allows(.read, scope) ? backups(besides: site) : []
        case .group:
            let formerSites: [String] = serversBySite.filter { _, histories in
                histories.contains { fleet.hasLostAccess(scope, history: $0) }
            }.keys.sorted()
            return formerSites.map { .formerGroupMember(site: $0) } + backups(besides: nil)
        }
    }

    /// Chooses the sites that enrolled just before `site`, and later sites if those are too few.
    /// For example, sites 4, 3 and 2 back up site 5. Backups are thus spread over the fleet and do
    /// not move as it grows. The oldest sites back up the centre, and groups (`site` is nil).
    private func backups(besides site: String?) -> [Target] {
        let rank: Int = site.flatMap { ageRanks[$0] } ?? 0
        var chosen: [Target] = []
        for step in sitesByAge.indices {
            if chosen.count == Self.backupSiteCount { break }
            let candidate: String = sitesByAge[step < rank ? rank - 1 - step : step]
            if candidate != site, serversBySite[candidate] != nil {
                chosen.append(.backup(site: candidate))
            }
        }
        // One shard of a sharded centre may serve too few sites. In that case, add a backup at
        // `centreSite`, the site of the centre's own applications, which all shards share.
        let centreSite: String = ownCertificate.ticket.defaultSite
        let isShard = ownCertificate.ticket.isCentral && centreSite != ownCertificate.ticket.site
        let isForOrdinarySite = site != nil && site != centreSite
        if chosen.count < Self.backupSiteCount, isShard, isForOrdinarySite {
            chosen.append(.backup(site: centreSite))
        }
        return chosen
    }
}

extension FleetState {
    /// Whether a server could once read a group's scope and no longer can. Its disk may still hold
    /// the records.
    ///
    /// - Parameter history: the server's certificates, the newest first.
    package func hasLostAccess(_ scope: Scope, history: [Certificate]) -> Bool {
        guard scope.hasGroupAudience, let newest = history.first, !newest.ticket.isCentral,
            !withCurrentGroups(newest).allows(.read, scope)
        else { return false }
        return history.contains { withPastGroups($0).allows(.read, scope) }
    }
}
