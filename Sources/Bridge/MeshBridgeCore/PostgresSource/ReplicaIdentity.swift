// SPDX-License-Identifier: Apache-2.0

/// What limits the choice of one partition's replica identity.
///
/// PostgreSQL accepts any identity, but then refuses every update and deletion unless it is within
/// the column list, and covers the row filter, of each publication that has the table.
struct ReplicaIdentity: Decodable, Sendable {
    /// A unique index that PostgreSQL accepts as an identity.
    struct Index: Decodable, Sendable {
        let quotedName: String
        let columns: Set<String>
    }

    /// A publication of updates or deletions, regardless of its consumer.
    struct Publication: Decodable, Sendable {
        let quotedName: String
        /// Empty if there is no column list.
        let listed: Set<String>
        /// The columns of the row filter.
        let filtered: Set<String>

        /// Even a list of all columns rules out `FULL`.
        func permits(_ identity: Set<String>, isFull: Bool) -> Bool {
            filtered.isSubset(of: identity)
                && (listed.isEmpty || (!isFull && identity.isSubset(of: listed)))
        }
    }

    let isFull: Bool
    /// The narrowest index comes first.
    let indexes: [Index]
    let publications: [Publication]

    /// Returns a clause for `REPLICA IDENTITY` that includes `columns` and fails no update.
    func clause(covering columns: Set<String>, barred: Set<String>) -> String? {
        let index: Index? = indexes.first { index in
            index.columns.isSuperset(of: columns) && index.columns.isDisjoint(with: barred)
                && publications.allSatisfy { $0.permits(index.columns, isFull: false) }
        }
        if let index { return "USING INDEX \(index.quotedName)" }
        return barred.isEmpty && publications.allSatisfy(\.listed.isEmpty) ? "FULL" : nil
    }

    /// Says what must happen before `clause` can cover `columns`.
    func remedy(covering columns: Set<String>, sqlList: String) -> String {
        let narrow: [String] = publications.filter {
            !$0.listed.isEmpty && !columns.isSubset(of: $0.listed)
        }.map(\.quotedName)
        let index: String = "a unique index on (\(sqlList)), all NOT NULL and none generated"
        guard !narrow.isEmpty else { return index }
        return "\(index), and those columns in the publication \(narrow.joined(separator: " and "))"
    }
}
