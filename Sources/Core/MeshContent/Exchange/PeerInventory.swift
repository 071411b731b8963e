// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Tracks which chunks of each content release a peer has offered, and has failed to deliver.
struct PeerInventory {
    enum Offer {
        case complete
        case parts(ChunkSet)

        var isComplete: Bool { if case .complete = self { true } else { false } }

        func contains(_ index: Int) -> Bool {
            if case .parts(let indices) = self { indices.contains(index) } else { true }
        }
    }

    /// Represents the manifest among the chunk indices in `unavailable`.
    static let manifestIndex: Int = -1
    private static let offersMax: Int = 1024
    /// The limit on partial offers of releases that are not being downloaded. The latest are kept,
    /// because an offer can arrive before the record that announces its release.
    private static let unwantedPartsMax: Int = 16

    private(set) var offers: [Digest: Offer] = [:]
    /// The chunks that the peer offered but did not have. They are not requested until `retryAt`.
    private(set) var unavailable: [Digest: Set<Int>] = [:]
    /// The releases that are offered in part, oldest first.
    private var partial: [Digest] = []
    private var retryAt: Instant?
    private var corruptResponses: [Digest: Int] = [:]

    /// Returns the peer's offer, unless it has sent too many corrupt responses for the release.
    func trustedOffer(of manifest: Digest, _ tuning: ContentTuning) -> Offer? {
        corruptResponses[manifest, default: 0] < tuning.corruptResponsesMax ? offers[manifest] : nil
    }

    /// Returns those of the chunks that the peer can be asked for.
    func supply(of manifest: Digest, among chunks: ChunkSet, _ tuning: ContentTuning) -> ChunkSet {
        guard let offer = trustedOffer(of: manifest, tuning) else { return ChunkSet() }
        var supply: ChunkSet = chunks
        if case .parts(let offered) = offer { supply.formIntersection(offered) }
        for index in unavailable[manifest] ?? [] { supply.remove(index) }
        return supply
    }

    /// - Returns: false if the offer exceeds a limit, or has displaced an older one.
    mutating func add(
        _ offer: ContentMessage.Offer, of manifest: Digest, wanted: [Digest: ReleaseDownload]
    )
        -> Bool
    {
        if offers[manifest] == nil, offers.count >= Self.offersMax {
            guard let unwanted = offers.keys.filter({ wanted[$0] == nil }).min() else {
                return false
            }
            offers[unwanted] = nil
        }
        guard case .parts(let ranges) = offer,
            case .parts(var indices) = offers[manifest] ?? .parts(ChunkSet())
        else {
            offers[manifest] = .complete
            return true
        }
        let count: Int = wanted[manifest]?.layout?.chunks.count ?? ContentSpecification.chunksMax
        guard ranges.allSatisfy({ $0.upperBound <= count }) else { return false }
        for range in ranges { indices.insert(range) }
        guard offers.updateValue(.parts(indices), forKey: manifest) == nil else { return true }
        partial = partial.filter { $0 != manifest && offers[$0]?.isComplete == false } + [manifest]
        // No message withdraws the offer of an abandoned download.
        let displaced = partial.filter { wanted[$0] == nil }.dropLast(Self.unwantedPartsMax)
        for old in displaced { offers[old] = nil }
        return displaced.isEmpty
    }

    mutating func recordCorruption(of manifest: Digest) {
        corruptResponses[manifest, default: 0] += 1
    }

    mutating func markUnavailable(_ indices: [Int], of manifest: Digest, until retryAt: Instant) {
        unavailable[manifest, default: []].formUnion(indices)
        self.retryAt = retryAt
    }

    mutating func expireUnavailable(at now: Instant) {
        if let retryAt, retryAt <= now { unavailable = [:] }
    }
}
