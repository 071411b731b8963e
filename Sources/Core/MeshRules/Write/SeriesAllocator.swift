// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// Assigns gapless serial numbers, as for sales receipts, from named sequences called *series*.
/// `next` changes only this value, and `save` stores the result in the write's transaction.
///
/// Each series keeps its last number in a local metadata entry, which outlives the records. After
/// the database is restored or copied, that entry may be outdated and would repeat numbers. The
/// series then restarts at 1 under a new random ID, which is part of every serial number.
///
/// One shared *header* entry makes it possible to restart all series at once. Each series stores
/// the header's ID as `parentID`, and restarts when the header's ID changes.
package struct SeriesAllocator {
    /// A restore or a rebuild removes this entry, which ends every series.
    package static let headerKey: String = "series"
    private static let seriesMax: UInt64 = 10_000

    /// The stored form of the header and of each series.
    private struct StoredCount {
        /// For a series, the header's `id`. For the header, the database's `copyID`.
        let parentID: UInt64
        let id: UInt64
        /// For a series, the last number issued. For the header, the number of series.
        var count: UInt64 = 0

        var hexID: String {
            var writer = WireWriter(reserving: 8)
            writer.u64(id)
            return Hex.encode(writer.bytes)
        }

        var encoded: [UInt8] {
            var writer = WireWriter(reserving: 24)
            for field in [parentID, id, count] { writer.u64(field) }
            return writer.bytes
        }
    }

    private let ticket: Ticket?
    /// Differs between a database and a copy of it.
    private let copyID: UInt64
    /// Seeds new IDs. The input's spare generation number serves only as a random value here.
    private let nonce: UInt64
    private var changed: [String: StoredCount] = [:]

    init(_ context: RuleContext, input: RuleInput) {
        ticket = context.certificates.first?.ticket
        (copyID, nonce) = (input.copyID, input.spareGeneration.value)
    }

    static func addReads(of series: String, in scope: Scope, to reads: inout ReadSet) {
        reads.metadata.formUnion([headerKey, metadataKey(of: series, in: scope)])
    }

    /// Overwrites the header with an undecodable value, so that it gets a new id.
    static func endAllSeries(in work: inout Workspace) { work.setMetadata(headerKey, to: [0]) }

    package static func hash(_ text: String) -> UInt64 {
        Blake2b.hash(Array(text.utf8)).array.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    mutating func next(of name: String, in scope: Scope, _ work: Workspace) throws(WriteRefusal)
        -> SerialNumber
    {
        guard let ticket else { throw .notGranted(scope) }
        let metadataKey: String = Self.metadataKey(of: name, in: scope)
        var header: StoredCount = current(Self.headerKey, parentID: copyID, in: work)
        var series: StoredCount = current(metadataKey, parentID: header.id, in: work)
        if series.count == 0 {
            guard header.count < Self.seriesMax else {
                throw .limit(
                    "cannot start the series '\(name)': this server has reached its limit of \(Self.seriesMax); use an existing one"
                )
            }
            header.count += 1
            if let ended = Self.stored(metadataKey, in: work) {
                changed[Self.metadataKey(ofEnded: ended.hexID)] = ended
            }
            changed[Self.headerKey] = header
        }
        series.count += 1
        changed[metadataKey] = series
        return SerialNumber(
            series: "\(name)/\(ticket.site)/\(ticket.node)/\(series.hexID)",
            number: series.count)
    }

    func save(in work: inout Workspace) {
        for (metadataKey, entry) in changed.sorted(by: { $0.key < $1.key }) {
            work.setMetadata(metadataKey, to: entry.encoded)
        }
    }

    static func metadataKeys(of number: SerialNumber, in scope: Scope) -> [String] {
        let names: [String] = number.series.split(separator: "/").map(String.init)
        return [
            metadataKey(of: names.first ?? "", in: scope), metadataKey(ofEnded: names.last ?? ""),
        ]
    }

    static func hasIssued(_ number: SerialNumber, in scope: Scope, _ work: Workspace) -> Bool {
        metadataKeys(of: number, in: scope).compactMap { stored($0, in: work) }
            .contains { number.series.hasSuffix($0.hexID) && number.number <= $0.count }
    }

    /// Where an ended series keeps its last number, so that a late duplicate is still recognised.
    private static func metadataKey(ofEnded hexID: String) -> String {
        "\(headerKey)-ended/\(hexID)"
    }

    private static func stored(_ metadataKey: String, in work: Workspace) -> StoredCount? {
        var reader = WireReader(work.metadata(metadataKey) ?? [])
        return try? StoredCount(parentID: reader.u64(), id: reader.u64(), count: reader.u64())
    }

    private static func metadataKey(of series: String, in scope: Scope) -> String {
        "\(headerKey)/\(scope)/\(series)"
    }

    /// Loads an entry. If it is unusable or `parentID` has changed, starts at zero with a new ID.
    private func current(_ metadataKey: String, parentID: UInt64, in work: Workspace) -> StoredCount
    {
        if let unsaved = changed[metadataKey] { return unsaved }
        guard let stored = Self.stored(metadataKey, in: work), stored.parentID == parentID,
            stored.count < SerialNumber.numberMax
        else { return StoredCount(parentID: parentID, id: Self.hash("\(nonce) \(metadataKey)")) }
        return stored
    }
}
