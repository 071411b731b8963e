// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshReplication
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// Lists and tidies a site's services, at that site or at the centre. Methods read the database.
package struct LeaseDirectory: Sendable {
    let leases: SiteLeases

    private var store: StoreReader { leases.records.writer.reader }

    package func list(site: String?, as access: Access) async throws -> LeasesView {
        let isOperator: Bool = access.operatorRight != nil
        guard isOperator || access.hasAnyGrant(SiteLeases.namespace) else {
            throw MeshError.denied("listing leases", needs: "\(SiteLeases.namespace):r")
        }
        let records: LeaseRecords = try self.records(of: site)
        let reachable: Set<NodeID> = await reachableServers(of: records.site)
        var views: [LeasesView.Lease] = []
        for (name, stored) in try records.all().sorted(by: { $0.key < $1.key })
        where isOperator || access.mayRead(SiteLeases.namespace, Array(name.utf8)) {
            var view: LeasesView.Lease = Self.view(of: name, stored, reachable: reachable)
            if let source = stored.values.compactMap(\.source).first {
                view.namespace = source.namespace
                view.failed = try failed(of: name, source, in: records, as: access)
            }
            views.append(view)
        }
        return LeasesView(leases: views)
    }

    /// Deletes the records of a service that no longer runs, including its progress.
    package func retire(_ name: String, site: String?, as access: Access) async throws {
        let records: LeaseRecords = try writableRecords(of: name, site: site, as: access)
        let reachable: Set<NodeID> = await reachableServers(of: records.site)
        let stored: [NodeID: LeaseRecord] = try records.all()[name] ?? [:]
        if reachable.contains(where: { stored[$0]?.claim != nil || stored[$0]?.holder != nil }) {
            throw MeshError(.exists, "an instance of '\(name)' is still running; stop it first")
        }
        try await records.delete(name)
    }

    /// Asks the service's holder to give up an event that is set aside.
    package func drop(_ id: String, of name: String, site: String?, as access: Access) async throws
    {
        let records: LeaseRecords = try writableRecords(of: name, site: site, as: access)
        guard try records.progress(of: name).failed.contains(where: { $0.id == id }) else {
            throw MeshError(.notFound, "'\(name)' has no failed event '\(id)'")
        }
        try await records.drop(id, of: name)
    }

    private static func view(
        of name: String, _ stored: [NodeID: LeaseRecord], reachable: Set<NodeID>
    ) -> LeasesView.Lease {
        let holders: [LeaseRecord] = reachable.compactMap { stored[$0] }.filter { $0.holder != nil }
        let holder: LeaseRecord? = holders.max { $0.fence < $1.fence }
        let latest: LeaseRecord? = holder ?? stored.values.max(by: { $0.fence < $1.fence })
        let isUnknown: Bool = reachable.isEmpty || latest?.holder != nil
        var view = LeasesView.Lease(
            name: name, state: holder != nil ? "held" : isUnknown ? "unknown" : "vacant",
            holder: latest?.holder, fence: latest?.fence ?? 0)
        view.backlog = holder?.backlog
        return view
    }

    private func failed(
        of name: String, _ source: LeaseRecord.Source, in records: LeaseRecords, as access: Access
    ) throws -> [LeasesView.FailedEvent] {
        let mayRead: Bool =
            try access.mayRead(source.namespace, Array(source.prefix.utf8))
            && ScopeResolver(store: store).holds(source.namespace)
        let consumer: EventConsumer? = records.site == store.site ? leases.consumer(of: name) : nil
        return try records.progress(of: name).failed.map { place -> LeasesView.FailedEvent in
            guard mayRead,
                let event = try EventReader(name, source: source, records: records).event(at: place)
            else { return LeasesView.FailedEvent(id: place.id, key: nil, error: nil) }
            return LeasesView.FailedEvent(
                id: place.id, key: event.payload.key, error: consumer?.error(of: place.id))
        }
    }

    private func records(of site: String?) throws -> LeaseRecords {
        if let site { try ScopeResolver(store: store).requireHeld(site: site) }
        return LeaseRecords(writer: leases.records.writer, site: site ?? store.site)
    }

    private func writableRecords(of name: String, site: String?, as access: Access) throws
        -> LeaseRecords
    {
        if access.operatorRight != .write { try SiteLeases.authorise(name, access) }
        let records: LeaseRecords = try self.records(of: site)
        guard try records.all()[name] != nil else {
            throw MeshError(.notFound, "the site \(records.site) has no lease '\(name)'")
        }
        return records
    }

    private func reachableServers(of site: String) async -> Set<NodeID> {
        let members: [Member] = await leases.engine.snapshot().currentMembers.filter {
            $0.site == site && $0.state == .alive && !$0.areAllPathsSilent
        }
        return Set(
            members.map(\.node) + (site == store.site ? [store.identity.certificate.node] : []))
    }
}
