// SPDX-License-Identifier: Apache-2.0

/// Judges all PostgreSQL sources of a file together, for `meshbridge check`.
///
/// Beyond each source's requirements, it finds what harms others but is no reason to stop a source.
package struct SourceAudit {
    private typealias Problem = UnmetRequirements.Problem

    /// A source, with what its database says.
    package struct Subject: Sendable {
        let source: SourceLogin.Source
        let server: ServerCatalog
        let catalog: SourceCatalog
        let publication: StreamedPublication?

        package init(
            _ source: SourceLogin.Source, server: ServerCatalog, catalog: SourceCatalog,
            published: [PublishedTable]
        ) {
            self.source = source
            self.server = server
            self.catalog = catalog
            publication = catalog.table.map {
                StreamedPublication(name: catalog.quotedPublication, contents: published, table: $0)
            }
        }

        var database: [String] { [server.id, server.database] }
    }

    /// The failures by source. The last unprepared source of a database has the script for all.
    package private(set) var failures: [String: any Error] = [:]
    package private(set) var warnings: [String: String] = [:]

    /// - Parameter identity: nil if it is unknown, and so the bridge's slots cannot be counted.
    package init(_ subjects: [Subject], identity: BridgeIdentity?) {
        for peers in Dictionary(grouping: subjects, by: \.database).values {
            let server: ServerCatalog = peers[0].server
            let users: [Subject] = subjects.filter { $0.server.id == server.id }
            let shortages: [Problem]? = identity.map { identity in
                server.shortages(
                    shared: Set(users.map { $0.server.sharedSlot(of: identity) }),
                    former: Set(
                        users.map { ReplicationNames.slot(of: $0.source.name, identity: identity) })
                )
            }
            judge(peers, shortages: shortages ?? [])
        }
    }

    private mutating func judge(_ peers: [Subject], shortages: [Problem]) {
        let identities: [UInt32: Set<String>] = Self.requiredIdentities(of: peers)
        var problems: [Problem] = shortages
        var last: String?
        for subject in peers {
            let source: SourceLogin.Source = subject.source
            do {
                let requirements = try SourceRequirements(
                    subject.catalog, settings: source.settings, mapping: source.mapping,
                    identities: identities)
                warnings[source.name] = requirements.table.warning(for: source.mapping)
                let own: [Problem] =
                    requirements.failingUpdates + requirements.problems
                    + Self.conflicts(of: subject, among: peers)
                guard !own.isEmpty || !shortages.isEmpty else { continue }
                failures[source.name] = BridgeError("the database is not prepared; see below")
                problems += own
                last = source.name
            } catch {
                failures[source.name] = error
            }
        }
        if let last { failures[last] = UnmetRequirements(problems: problems) }
    }

    private static func requiredIdentities(of peers: [Subject]) -> [UInt32: Set<String>] {
        var identities: [UInt32: Set<String>] = [:]
        for peer in peers {
            guard let table = peer.catalog.table else { continue }
            let columns: Set<String> = table.requiredIdentity(for: peer.source.mapping)
                .intersection(table.columns.map(\.name))
            for partition in table.partitions {
                identities[partition.id, default: []].formUnion(columns)
            }
        }
        return identities
    }

    private static func conflicts(of subject: Subject, among peers: [Subject]) -> [Problem] {
        peers.filter { $0.server.user == subject.server.user }.compactMap(\.publication)
            .compactMap { subject.publication?.conflict(with: $0) }.map { Problem(text: $0) }
    }
}
