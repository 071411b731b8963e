// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
package import MeshBundle
package import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshRules
internal import MeshStore
package import MeshTrust
internal import Synchronization

/// Stores a bundle as it arrives, through the ordinary ingester. It blocks on the disk.
///
/// What precedes an error stays stored, as it does when a link breaks.
package struct BundleImporter {
    private static let scopesReportedMax: Int = 100

    package private(set) var sender: Certificate?
    package private(set) var records: Int = 0
    package private(set) var systemRecords: Int = 0
    /// Whether the bundle has proved that this server's first fill is complete.
    package private(set) var endsFirstFill: Bool = false
    /// The last scope in which a commit has failed verification.
    package private(set) var forgedScope: Scope?

    private let writer: StoreWriter
    private let scheduler: any RuntimeScheduler
    private let catchUp: CatchUpMonitor
    private let rebalancer: RightsRebalancer
    private var decoder: BundleDecoder
    private var coversListings: Bool = true
    /// The first cause for which each scope is incomplete; nil stands for those over the limit.
    private var causes: [Scope?: String] = [:]
    private var store: StoreReader { writer.reader }
    private var own: Certificate { store.fleetConfig.certificate }

    init(
        writer: StoreWriter, scheduler: any RuntimeScheduler, catchUp: CatchUpMonitor,
        rebalancer: RightsRebalancer
    ) {
        self.writer = writer
        self.scheduler = scheduler
        self.catchUp = catchUp
        self.rebalancer = rebalancer
        let identity: DataDirectory.Identity = writer.reader.identity
        decoder = BundleDecoder(
            root: identity.root, linkKey: identity.linkKey, secrets: identity.secrets)
    }

    package var problems: [String] {
        causes.map { "records of \($0?.description ?? "further scopes") were not stored: \($1)" }
            .sorted()
    }

    /// - Returns: the parts of releases, which the host stores.
    package mutating func read(_ bytes: [UInt8]) throws -> [BundlePart] {
        var content: [BundlePart] = []
        decoder.append(bytes)
        while let (part, sender) = try decoder.next() {
            if store.revoked.contains(sender) {
                throw BundleError.refused(
                    "the bundle's writer, \(sender.ticket.fullName), is revoked")
            }
            switch part {
            case .header(_, _, let site): try accept(sender, addressing: site)
            case .certificate(let bytes):
                // A key may have been retired since. The ingester then refuses that author.
                if let certificate = try? Certificate(decoding: bytes, root: store.identity.root) {
                    try admit(certificate)
                }
            case .commits(let message): try ingest(message, from: sender)
            case .listing(let listing):
                guard coversListings, !store.firstFill.isOver, own.allows(.read, listing.scope)
                else { continue }
                coversListings = try !store.barriers.check(listing).coverage.covered.contains(false)
            case .listed(let audiences):
                if sender.ticket.serves(site: store.site) { try endFirstFill(of: audiences) }
            case .release, .chunk: content.append(part)
            case .end(let frontier): try adopt(frontier, of: sender.ticket)
            }
        }
        return content
    }

    /// Call this at the end of the input.
    package func finish() throws(BundleError) { try decoder.finish() }

    private mutating func accept(_ sender: Certificate, addressing site: String?) throws {
        let name: String = sender.ticket.fullName
        guard BundleAddressee.includes(own.ticket, in: site, writer: sender.ticket) else {
            let target: String =
                site == nil && own.ticket.isCentral
                ? "another shard" : BundleAddressee.name(of: site)
            throw BundleError.refused("\(name) wrote this bundle for \(target); import it there")
        }
        try admit(sender)
        if try BundleAddressee.reusesTicket(sender, in: store) {
            throw BundleError.refused(
                "another server has used the ticket of the bundle's writer, \(name); see 'meshctl peers'"
            )
        }
        self.sender = sender
    }

    private func admit(_ certificate: Certificate) throws {
        if try store.certificates.all(of: certificate.node).contains(certificate) { return }
        scheduler.post(try .admitting(certificate, to: store))
    }

    private mutating func ingest(_ message: CommitsMessage, from sender: Certificate) throws {
        guard store.fleetConfig.state.withPastGroups(sender).allows(.read, message.scope) else {
            return note("the bundle's writer may not hold them", in: message.scope)
        }
        let head: LogHead = try store.read { try $0.head(of: message.log) }
        let received: [ReceivedCommits] = ReceivedCommits.verifyingAhead(
            [(ReceivedCommits(message, from: .otherSite), head.frontier)],
            in: store.identity.root.meshID
        ) { scheduler.map($0, sparingCore: writer.isContended, $1) }
        let result = Mutex<Result<[IngestOutcome], StoreError>>(.failure(.closed))
        let done = DispatchSemaphore(value: 0)
        writer.ingest(Self.repairs(in: message, of: head) + received) { outcomes in
            result.withLock { $0 = outcomes }
            done.signal()
        }
        done.wait()
        for outcome in try result.withLock({ $0 }).get() {
            if message.scope.isBuiltIn {
                systemRecords += outcome.stored
            } else {
                records += outcome.stored
            }
            if outcome.refusal == .badSignature { forgedScope = message.scope }
            if let refusal = outcome.refusal {
                note("they are refused as \(refusal.rawValue)", in: message.scope)
            } else if outcome.isFork {
                note("their log has forked, which only a link repairs", in: message.scope)
            }
        }
    }

    /// The ingester skips commits behind a frontier, so those that may fill a hole go singly.
    private static func repairs(in message: CommitsMessage, of head: LogHead) -> [ReceivedCommits] {
        guard let hole = head.firstCorrupt, message.advancesLog else { return [] }
        return message.commits.filter { hole <= $0.header.last && $0.header.last <= head.frontier }
            .map { commit in
                let repair = CommitsMessage(
                    scope: message.scope, author: message.author, after: 0, through: 0,
                    commits: [commit])
                return ReceivedCommits(repair, from: .otherSite)
            }
    }

    private mutating func note(_ cause: String, in scope: Scope) {
        guard causes[scope] == nil else { return }
        causes[causes.count < Self.scopesReportedMax ? scope : nil] = cause
    }

    private mutating func endFirstFill(of listed: [Audience]) throws {
        guard coversListings, !store.firstFill.isOver, let sites = own.readableSites else { return }
        let needed: [Audience] = [.all] + sites.map { .site($0) } + own.groups.map { .group($0) }
        endsFirstFill = needed.allSatisfy(listed.contains)
        if endsFirstFill { try catchUp.includeCentre() }
    }

    /// The latest import wins even if its bundle is older, because a site can also lose data.
    /// An outdated frontier only makes the next bundle larger.
    private mutating func adopt(_ frontier: BundleFrontier, of sender: Ticket) throws {
        try noteGaps(behind: frontier)
        let name: [UInt8] = BundleAddressee.rowName(of: sender.isCentral ? nil : sender.site)
        try store.localState.put(.bundle, name, value: frontier.encoded)
        if sender.serves(site: store.site), !own.ticket.isCentral {
            let confirmed: [LogName: UInt64] = try store.deliveries.all()
            let startup = Startup(writer: writer)
            let logs = Set(try startup.siteLogs().map(\.log))
            try store.deliveries.save(
                frontier.logs.filter { logs.contains($0) && $1 > confirmed[$0] ?? 0 })
            scheduler.post(.restoredConfirmations(try startup.loadConfirmations()))
        }
        if own.ticket.isCentral { rebalancer.scan(site: sender.site, now: scheduler.now) }
        scheduler.post(.syncNow)
    }

    private mutating func noteGaps(behind frontier: BundleFrontier) throws {
        try store.read { snapshot in
            for (scope, logs) in Dictionary(grouping: frontier.logs, by: \.key.scope)
            where own.allows(.read, scope) {
                let summarised: [Author: UInt64] = try snapshot.summarisedLogs(in: scope)
                for (log, end) in logs where !store.revoked.contains(log.author.node) {
                    guard
                        try max(snapshot.head(of: log).frontier, summarised[log.author] ?? 0) < end
                    else { continue }
                    note(
                        "earlier ones are missing here; export a bundle here, import it at the other end, and export again there",
                        in: scope)
                }
            }
        }
    }
}
