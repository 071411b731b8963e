// SPDX-License-Identifier: Apache-2.0

internal import CICU
internal import CSQLite

/// ICU's collations, as SQLite collating sequences named `icu:TAG`.
package enum Collation {
    private static let prefix = "icu:"

    /// ICU's version. Index files record it, because it can change sort order and folding.
    static var libraryVersion: Int32 { mesh_icu_version() }

    package static func isKnown(locale: String) -> Bool { mesh_locale_is_known(locale) }

    static func name(of locale: String?) -> String { prefix + (locale ?? "und") }

    /// Lets a connection open each collation when it first needs it.
    static func install(in connection: OpaquePointer?) {
        sqlite3_collation_needed(connection, nil) { _, connection, _, name in
            if let name { Collation.create(String(cString: name), in: connection) }
        }
    }

    private static func create(_ name: String, in connection: OpaquePointer?) {
        guard name.hasPrefix(prefix),
            let collator = mesh_collator_open(String(name.dropFirst(prefix.count)))
        else { return }
        let code = sqlite3_create_collation_v2(
            connection, name, SQLITE_UTF8, UnsafeMutableRawPointer(collator),
            {
                // A whole sort is one step of SQLite. Its result is dropped once the budget ends.
                if WorkBudget.current?.mayContinue() == false { return 0 }
                return mesh_collator_compare(OpaquePointer($0), $2, $1, $4, $3)
            },
            { mesh_collator_close(OpaquePointer($0)) })
        if code != SQLITE_OK { mesh_collator_close(collator) }
    }
}

/// The index's collation, for use outside SQLite.
final class Collator {
    private let handle: OpaquePointer?

    init(locale: String?) { handle = mesh_collator_open(locale ?? "und") }

    deinit { if let handle { mesh_collator_close(handle) } }

    func compare(_ one: String, _ other: String) -> Int? {
        guard let handle else { return nil }
        let (left, right) = (Array(one.utf8), Array(other.utf8))
        return Int(
            mesh_collator_compare(handle, left, Int32(left.count), right, Int32(right.count)))
    }
}
