// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshSQL

/// Checks with one statement that none of many keys exists, as is usual for imports and orders.
struct AbsenceQuery {
    static let keysAtOnce: Int = 32

    /// `gone IS NULL` selects the records that have not been superseded.
    private static let findAny: String = """
        SELECT 1 FROM (VALUES \(repeatElement("(?)", count: keysAtOnce).joined(separator: ",")))
        CROSS JOIN record WHERE scope = ? AND key = column1 AND gone IS NULL LIMIT 1
        """

    let db: Database
    let caches: SQLiteCaches

    /// Returns false without checking unless there are exactly `keysAtOnce` keys of one scope.
    func areAbsent(_ names: ArraySlice<KeyName>) throws -> Bool {
        guard names.count == Self.keysAtOnce, let scope = names.first?.scope,
            names.allSatisfy({ $0.scope == scope })
        else { return false }
        guard let id = try caches.scopeID(db, scope) else { return true }
        let values: [SQLValue] = names.map { .text($0.key.utf8) } + [.int(id)]
        return try db.first(Self.findAny, list: values) { _ in true } == nil
    }
}
