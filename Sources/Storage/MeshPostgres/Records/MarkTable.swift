// SPDX-License-Identifier: Apache-2.0

/// Local values that change in the same transaction as records. See `Change.mark`.
struct MarkTable {
    let session: Session

    func value(of name: String) throws -> [UInt8]? {
        try session.rows(
            "SELECT value FROM holdfast.mark WHERE store = \(session.store) AND name = \(Array(name.utf8))"
        ).first?.bytes(0)
    }

    func set(_ name: String, to value: [UInt8]) {
        session.queue(
            """
            INSERT INTO holdfast.mark VALUES(\(session.store), \(Array(name.utf8)), \(value))
            ON CONFLICT (store, name) DO UPDATE SET value = excluded.value
            """)
    }
}
