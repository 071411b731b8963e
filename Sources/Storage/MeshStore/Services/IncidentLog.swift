// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
package import MeshRules
package import MeshTrust

/// Reads and writes incidents, which report lost or damaged writes to the operator. They are
/// records in the status scope of their site.
package struct IncidentLog: Sendable {
    /// Counts the transactions that may have changed incidents, so that readers need not poll.
    package struct Revisions: Sendable {
        package private(set) var ofAllSites: Int = 0
        package private(set) var bySite: [String: Int] = [:]

        mutating func didCommit(_ touched: TouchedKeys) {
            guard touched.touchesSystemScopes else { return }
            if touched.areUnknown { ofAllSites += 1 }
            let named = touched.keys.filter { $0.key.utf8.starts(with: Incident.keyPrefix.utf8) }
            for site in touched.wholeScopes.union(named.map(\.scope)).compactMap(IncidentLog.site) {
                bySite[site, default: 0] += 1
            }
        }
    }

    private static let perSiteMax: Int = 1000

    private let store: StoreReader

    package init(_ store: StoreReader) { self.store = store }

    package var revisions: Revisions { store.process.read { $0.incidentRevisions } }
    package var findings: Findings { store.process.read { $0.findings } }

    package func changeFindings(_ change: (inout Findings) -> Void) {
        store.process.changeFindings(change)
    }

    /// Loads the findings (detected problems) that the last process may not have published.
    package func loadFindings() throws {
        let bytes: [UInt8] = try store.read { try $0.metadata(Findings.metadataKey) } ?? []
        let saved = try Findings(stored: bytes, now: store.nowMs)
        changeFindings { $0.add(saved) }
    }

    package func sites() throws -> [String] { try store.scopes().compactMap(Self.site).sorted() }

    package func isWritable(_ site: String) -> Bool {
        store.fleetConfig.certificate.allows(.write, CopyCodec.statusScope(at: site))
    }

    package func ticket(of server: NodeID) throws -> Ticket? {
        try store.certificates.latest(of: server)?.ticket
            ?? store.certificates.allIncludingRetired().first { $0.node == server }?.ticket
    }

    package func name(of server: NodeID) throws -> String {
        try ticket(of: server).map { "\($0.site)/\($0.node)" } ?? server.description
    }

    /// The result includes expired incidents, which keep old damage from being reported again.
    package func all(at site: String) throws -> [Incident] {
        let states: [KeyState] = try store.list(
            CopyCodec.statusScope(at: site), prefix: Array(Incident.keyPrefix.utf8), after: nil,
            limit: Self.perSiteMax)
        if states.count == Self.perSiteMax {
            store.reportTruncation(of: "incidents of \(site)", at: Self.perSiteMax)
        }
        return states.compactMap(Self.incident)
    }

    /// The write that replaces a stored incident. It fails if another write comes first.
    package func request(
        changing incident: Incident, at site: String, _ change: (Incident?) -> Incident?
    ) throws -> WriteRequest? {
        let key = try RecordKey(incident.key)
        let state: KeyState? = try store.get(key, in: CopyCodec.statusScope(at: site))
        guard let new = change(state.flatMap(Self.incident)) else { return nil }
        let condition: Write.Condition = state.map { .matches([$0.etag]) } ?? .hasNoValue
        return WriteRequest(
            scope: CopyCodec.statusScope(at: site),
            writes: [Write(.put, key, body: new.encoded, condition: condition)])
    }

    private static func incident(in state: KeyState) -> Incident? {
        let versions: [Incident] = state.stored.compactMap { version in
            var reader = WireReader(version.record.body)
            // A later release may add kinds.
            return try? Incident(from: &reader)
        }
        return Incident.merged(versions.filter { $0.key == state.key.description })
    }

    private static func site(of scope: Scope) -> String? {
        CopyCodec.isStatus(scope) ? scope.siteName : nil
    }
}
