// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshHTTPServer
internal import MeshTrust

/// The resources of the API. A route's handler receives this value and calls its resource,
/// `{ try $0.tokens.list($1) }`, or the node's service if that is all it needs.
final class Resources: Sendable {
    /// The routes of each resource, in the order of matching.
    static let routes: [[Route]] = [
        QueryResource.routes, SQLResource.routes, SchemaResource.routes, IndexResource.routes,
        RecordResource.routes, WriteResource.routes, AcknowledgementResource.routes,
        ChangeResource.routes, FeedPageResource.routes, NamespaceResource.routes, OpenAPI.routes,
        MetricsResource.routes, FleetResource.routes, BackupResource.routes, ServerResource.routes,
        TokenResource.routes, EnrolmentResource.routes, ErasureResource.routes,
        FleetChangeResource.routes, RootResource.routes, RevocationResource.routes,
        ChannelResource.routes, ReleaseResource.routes, CallerResource.routes,
        ActivityResource.routes, TLSResource.routes, PublicCertificateResource.routes,
        RightsResource.routes, FileResource.routes, ReleaseFilesResource.routes,
        ContentPassResource.routes, IncidentResource.routes, StreamResource.routes,
        DiscardResource.routes, TurnResource.routes, LeaseResource.routes, PairingResource.routes,
        InquiryResource.routes, BundleResource.routes,
    ]

    private let node: MeshNode
    let configuration: APIConfiguration
    let reports: ResponseCache
    /// The snapshot of the fleet's state that cached reports share; nil to use the live state.
    private let sharedFleet: FleetService?
    let feeds: Quota
    private let polls: Quota
    let meter: RequestMeter
    private let passes: ContentPasses
    let pages: PageOrigin
    let shards: ShardService
    let writes: WriteResource
    let notices: SiteNotices
    private let isShard: Bool

    init(
        node: MeshNode, configuration: APIConfiguration, feeds: Quota, polls: Quota,
        meter: RequestMeter, passes: ContentPasses, pages: PageOrigin,
        reports: ResponseCache? = nil, sharedFleet: FleetService? = nil
    ) {
        (self.node, self.configuration, self.passes) = (node, configuration, passes)
        (self.feeds, self.meter, self.sharedFleet) = (feeds, meter, sharedFleet)
        self.pages = pages
        self.polls = polls
        self.reports =
            reports
            ?? ResponseCache(fleet: node.fleet, readers: node.disk.readers, clock: node.clock)
        let own: Certificate = node.certificate
        isShard = own.ticket.isCentral && own.ticket.shard != nil
        shards = node.shards
        notices = SiteNotices(
            sites: node.knownSites, monitor: node.staleSites, namespaces: node.namespaces,
            directory: node.shards.directory)
        writes = WriteResource(
            writer: node.records.writer, files: node.files,
            acknowledgements: AcknowledgementResource(
                acknowledger: node.records.acknowledger, node: own.node),
            sites: node.knownSites)
    }

    /// Returns a copy whose reports all use the same snapshot of the fleet's state.
    func sharing(_ fleet: FleetService) -> Resources {
        Resources(
            node: node, configuration: configuration, feeds: feeds, polls: polls, meter: meter,
            passes: passes, pages: pages, reports: reports, sharedFleet: fleet)
    }

    /// Whether a request may have to go to another shard of the centre.
    var mayForwardToShards: Bool { isShard || shards.needsOtherShards }
    var sites: KnownSites { node.knownSites }
    var ticket: Ticket { node.certificate.ticket }

    var fleet: FleetResource {
        FleetResource(control: node.control, service: sharedFleet ?? node.fleet)
    }
    var namespaces: NamespaceResource {
        NamespaceResource(service: node.namespaces, notices: notices)
    }
    var rights: RightsResource {
        RightsResource(service: node.records.rights, remote: node.inquiries)
    }
    var turns: SiteTurns { node.turns }
    var leases: LeaseResource { LeaseResource(leases: node.leases, sites: node.knownSites) }
    var inquiries: InquiryResource { InquiryResource(remote: node.inquiries) }
    var incidents: IncidentService { node.records.incidents }
    var backups: BackupResource { BackupResource(service: node.backups) }
    var bundles: BundleResource { BundleResource(service: node.bundles) }
    var tls: TLSResource { TLSResource(directory: node.tlsDirectory) }
    var metrics: MetricsResource {
        MetricsResource(fleet: node.fleet, queries: node.queries, meter: meter)
    }
    var records: RecordResource { RecordResource(records: node.records, changes: node.changes) }
    var files: FileResource { FileResource(files: node.files, writes: writes) }
    var acknowledgements: AcknowledgementResource { writes.acknowledgements }
    var feedPages: FeedPageResource {
        FeedPageResource(changes: node.changes, feeds: feeds, notices: notices)
    }
    var changes: ChangeResource {
        ChangeResource(service: node.changes, feeds: feeds, polls: polls)
    }
    var queries: QueryResource {
        QueryResource(queries: node.queries, feedQuota: feeds, notices: notices)
    }
    var sql: SQLResource {
        SQLResource(statements: node.queries.sql, directory: shards.directory, notices: notices)
    }
    var schemas: Schemas { node.records.schemas }
    var indexes: Indexes { node.queries.indexes }
    var tokens: TokenResource { TokenResource(tokens: node.trust.tokens) }
    var pairings: PairingResource {
        PairingResource(
            service: node.trust.pairings, remote: node.inquiries,
            activity: node.activity, configuration: configuration,
            sharedAddress: node.configuration.siteAddress)
    }
    var enrolments: EnrolmentService { node.trust.enrolments }
    var revocations: RevocationRegistry { node.trust.revocations }
    var erasures: ErasureService { node.erasures }
    var fleetChanges: FleetRegistry { node.trust.fleetChanges }
    var root: RootResource { RootResource(root: node.trust.root) }
    var channels: ChannelResource {
        ChannelResource(content: node.content, fleet: fleet.service, shards: node.shards)
    }
    var releases: ReleaseResource { ReleaseResource(content: node.content) }
    var releaseFiles: ReleaseFilesResource { ReleaseFilesResource(content: node.content) }
    var contentPass: ContentPassResource {
        ContentPassResource(
            passes: passes, content: node.content, tokens: node.trust.tokens,
            configuration: configuration)
    }
    var caller: CallerResource {
        CallerResource(meshName: node.meshName, ticket: ticket, configuration: configuration)
    }
    var activity: ActivityService { node.activity }
    var servers: ServerResource {
        ServerResource(siteDirectory: node.siteDirectory, control: node.control)
    }
}
