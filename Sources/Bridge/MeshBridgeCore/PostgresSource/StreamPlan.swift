// SPDX-License-Identifier: Apache-2.0

/// Decides which publications a stream names, and finds those that PostgreSQL cannot decode.
///
/// A decoding error ends the whole stream and does not name a table. The plan then takes the
/// publications past that WAL in groups, and halves each group that fails. Only a publication that
/// fails alone needs a snapshot. One that is merely newer than the WAL starts after it when alone.
package struct StreamPlan: Sendable {
    package struct Reader: Sendable {
        package let source: String
        package let publication: String
        package let position: LSN

        package init(source: String, publication: String, position: LSN) {
            self.source = source
            self.publication = publication
            self.position = position
        }
    }

    /// During a search, the error lies before this LSN.
    private var searchEnd: LSN?
    private var groupSize: Int = .max

    package init() {}

    package var isSearching: Bool { searchEnd != nil }

    /// Whether the same WAL would fail again: an unsupported feature, bad data, a missing
    /// publication, an exceeded limit or damage.
    package static func isPermanent(sqlState: String) -> Bool {
        ["0A", "22", "42", "54"].contains(sqlState.prefix(2)) || isDamage(sqlState: sqlState)
    }

    /// Whether the error can mean that the WAL itself is missing or corrupt.
    package static func isDamage(sqlState: String) -> Bool {
        sqlState == "58P01" || sqlState.hasPrefix("XX")
    }

    /// Returns the readers of the next stream, starting with the one that is furthest behind.
    package mutating func select(from readers: [Reader]) -> [Reader] {
        let all: [Reader] = readers.sorted { ($0.position, $0.source) < ($1.position, $1.source) }
        let suspects: [Reader] = all.filter { $0.position < searchEnd ?? 0 }
        guard !suspects.isEmpty else {
            self = StreamPlan()
            return all
        }
        var group: Set<String> = []
        for reader in suspects where group.count < groupSize { group.insert(reader.publication) }
        return suspects.filter { group.contains($0.publication) }
    }

    /// Returns whether the stream's readers have passed the error, so that it is the others' turn.
    package mutating func endsTurn(of readers: [Reader]) -> Bool {
        guard let searchEnd, readers.allSatisfy({ $0.position >= searchEnd }) else { return false }
        groupSize = .max
        return true
    }

    /// Records a permanent error of a stream, and returns the sources that need a snapshot.
    package mutating func fail(_ readers: [Reader], publicationCount: Int, walEnd: LSN) -> [String]
    {
        searchEnd = searchEnd ?? walEnd
        groupSize = max(1, publicationCount / 2)
        return publicationCount == 1 ? readers.map(\.source) : []
    }
}
