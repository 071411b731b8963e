// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshStore

/// Chooses the next step from the engine's work for the store.
///
/// Links take turns, so one busy peer cannot delay the others. A request follows all earlier work
/// of its link, so anti-entropy sees the commits that arrived before it. While bulk is waiting,
/// small messages of other scopes overtake it, as they do on the link, but never twice in a row.
struct StoreBacklog {
    struct Ingest {
        let link: LinkID
        let size: WriteSize
        var incoming: IngestRequest
        var isVerified: Bool = false

        init(_ incoming: IngestRequest, from link: LinkID) {
            self.link = link
            self.incoming = incoming
            size = WriteSize(incoming.message.commits)
        }
    }

    enum Work {
        case ingest(Ingest)
        case request(StoreRequest)

        fileprivate var isBulk: Bool {
            if case .ingest(let ingest) = self { ingest.size.isBulk } else { false }
        }
    }

    enum Step {
        case ingest([Ingest])
        case request(StoreRequest)
    }

    /// The work that stays in the queue, as far as later commits can depend on it.
    private struct Dependencies {
        private var logs: Set<LogName> = []
        private var scopes: [LinkID: Set<Scope>] = [:]
        /// These links have sent a policy, a certificate or the like, which any scope may need.
        private var links: Set<LinkID> = []

        mutating func add(_ work: Work) {
            switch work {
            case .ingest(let ingest):
                let log: LogName = ingest.incoming.message.log
                logs.insert(log)
                scopes[ingest.link, default: []].insert(log.scope)
                if log.scope.isBuiltIn { links.insert(ingest.link) }
            case .request(.saveCertificate(let link, _)), .request(.verifyRevocation(let link, _)):
                links.insert(link)
            case .request: break
            }
        }

        func hold(_ ingest: Ingest) -> Bool {
            let log: LogName = ingest.incoming.message.log
            return links.contains(ingest.link) || logs.contains(log)
                || scopes[ingest.link]?.contains(log.scope) == true
        }
    }

    static let batchSize: Int = 64
    /// A link's window holds several transactions of this many commits, so the next one's
    /// signatures are there to verify while this one is written.
    private static let commitsPerTransaction: Int = 1024
    /// Under contention, a small message is found behind the full windows of several links.
    private static let lookahead: Int = 256

    /// The work that has had its link's turn. It precedes `waiting`.
    private var head: [Work] = []
    private var waiting: FairQueue<LinkID?, Work> = FairQueue()
    private var hasOvertaken: Bool = false
    /// See `StoreWriter.contendedRows`.
    var contendedRows: Int = StoreLimits.contendedRows.upperBound

    mutating func add(_ work: Work, for link: LinkID?) {
        if head.isEmpty, waiting.isEmpty { head.append(work) } else { waiting.add(work, for: link) }
    }

    /// - Parameter isContended: see `StoreWriter.isContended`.
    mutating func takeStep(isContended: Bool) -> Step? {
        fillHead(to: isContended ? Self.lookahead : Self.batchSize)
        let small: [Ingest] = hasOvertaken ? [] : takeOvertaking(isContended: isContended)
        hasOvertaken = !small.isEmpty
        let ingests: [Ingest] = hasOvertaken ? small : takeIngests(isContended: isContended)
        if !ingests.isEmpty { return .ingest(ingests) }
        guard case .request(let request)? = head.first else { return nil }
        head.removeFirst()
        return .request(request)
    }

    /// Removes the commits at the front that fit into one transaction. They pass the requests of
    /// other links between them, or a fleet's anti-entropy would cost each commit a sync.
    mutating func takeIngests(isContended: Bool) -> [Ingest] {
        fillHead(to: Self.batchSize)
        let limit: WriteSize = StoreLimits.bulkPerTransaction(
            isContended: isContended, contendedRows: contendedRows)
        var total: WriteSize = .zero
        var ingests: [Ingest] = []
        var commits: Int = 0
        var passed: [StoreRequest] = []
        scan: for work in head.prefix(Self.batchSize) {
            switch work {
            case .request(let request):
                if ingests.isEmpty { break scan }
                passed.append(request)
            case .ingest(let ingest):
                commits += ingest.incoming.message.commits.count
                guard ingests.isEmpty || commits <= Self.commitsPerTransaction,
                    !passed.contains(where: { $0.link == ingest.link }),
                    total.add(ingest.size, within: limit)
                else { break scan }
                ingests.append(ingest)
            }
        }
        head.replaceSubrange(0..<ingests.count + passed.count, with: passed.map(Work.request))
        return ingests
    }

    /// The sites whose digests the requests before the next commit will compare.
    var sitesToCompare: Set<String> {
        var sites: Set<String> = []
        for work in head {
            guard case .request(let request) = work else { break }
            sites.formUnion(request.sitesToCompare)
        }
        return sites
    }

    /// Undoes `takeIngests`.
    mutating func putBack(_ ingests: [Ingest]) { head = ingests.map(Work.ingest) + head }

    private mutating func fillHead(to count: Int) {
        if !waiting.isEmpty { head += waiting.take(atMost: count - head.count) }
    }

    private mutating func takeOvertaking(isContended: Bool) -> [Ingest] {
        guard head.contains(where: \.isBulk) else { return [] }
        let limit: WriteSize = StoreLimits.bulkPerTransaction(
            isContended: isContended, contendedRows: contendedRows)
        var total: WriteSize = .zero
        var taken: [Ingest] = []
        var dependencies = Dependencies()
        for work in exchange(&head, with: []) {
            if case .ingest(let ingest) = work, !ingest.size.isBulk, !dependencies.hold(ingest),
                total.add(ingest.size, within: limit)
            {
                taken.append(ingest)
            } else {
                head.append(work)
                dependencies.add(work)
            }
        }
        return taken
    }
}

extension StoreRequest {
    /// The sites whose digests the request reads, as far as that is known beforehand.
    var sitesToCompare: Set<String> {
        switch self {
        case .computeSync(_, let session, _): return session.peerSites ?? []
        case .checkListing(_, let listing):
            guard listing.root != nil, case .site(let site) = listing.scope.audience else {
                return []
            }
            return [site]
        default: return []
        }
    }
}
