// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Where a page begins: a number of rows after a position in the sort order, or after the start.
///
/// Its text is `p` and the offset, or `k` and a JSON array in Base32. Any server can continue it.
package struct PageToken: Hashable, Sendable, CustomStringConvertible {
    /// A keyset cursor: everything that the last row was sorted by.
    package struct Cursor: Hashable, Sendable {
        let order: String
        /// The values of the sort fields, then the key, the site and the number of the log entry.
        package let values: [Scalar]

        package init(_ orders: [Query.Order], values: [Scalar]) {
            self.init(order: Self.name(of: orders), values: values)
        }

        fileprivate init(order: String, values: [Scalar]) {
            self.order = order
            self.values = values
        }

        package func fits(_ orders: [Query.Order]) -> Bool {
            order == Self.name(of: orders) && values.count == orders.count + 3
                && !values.suffix(3).contains(.null)
        }

        private static func name(of orders: [Query.Order]) -> String {
            orders.map(\.description).joined(separator: ",")
        }
    }

    /// The longest token that is issued, so that it fits into a URL beside its query.
    package static let bytesMax = 2048

    package var cursor: Cursor?
    package var offset = 0

    package init(after cursor: Cursor? = nil, offset: Int = 0) {
        self.cursor = cursor
        self.offset = offset
    }

    package init(parsing text: String) throws(QueryError) {
        guard let token = Self.parse(text), token.offset >= 0 else {
            throw QueryError("'\(text)' is not a valid page token")
        }
        guard token.offset <= Query.offsetMax else {
            throw QueryError(
                "this page is more than \(Query.offsetMax) records deep; sort by a field with short values to go further"
            )
        }
        self = token
    }

    private static func parse(_ text: String) -> PageToken? {
        let body = String(text.dropFirst())
        if text.hasPrefix("p") { return Int(body).map { PageToken(offset: $0) } }
        guard text.hasPrefix("k"), let bytes = Base32.decode(body),
            var json = try? StrictJSON(bytes), let all = try? QueryReader.scalars(&json),
            all.count > 2, case .integer(let offset) = all[0], case .text(let order) = all[1]
        else { return nil }
        let cursor = Cursor(order: order, values: Array(all.dropFirst(2)))
        return PageToken(after: cursor, offset: Int(clamping: offset))
    }

    package var description: String {
        guard let cursor else { return "p\(offset)" }
        let all = ["\(offset)", cursor.order.quoted] + cursor.values.map(\.json)
        return "k" + Base32.encode("[\(all.joined(separator: ","))]".utf8)
    }
}
