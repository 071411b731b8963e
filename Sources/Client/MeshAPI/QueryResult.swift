// SPDX-License-Identifier: Apache-2.0

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// One page of the records that match a query.
public struct QueryResult<Value: Decodable & Sendable>: Decodable, Sendable {
    /// A matching record.
    public struct Match: Decodable, Sendable {
        /// The key.
        public let key: String
        /// The site, in a namespace that has records per site.
        public let site: String?
        /// The key's version, for a conditional write.
        public let etag: String
        /// The receipt numbers of a log entry.
        public private(set) var numbers: [ReceiptNumber]?
        /// The number of concurrent versions beside this one; nil if there are none.
        public let siblings: Int?
        /// The decoded JSON value.
        public let value: Value
    }

    /// The most frequent values of a field.
    public struct Facet: Decodable, Sendable {
        /// How many matches have one value.
        public struct Count: Decodable, Equatable, Sendable {
            /// The value.
            public let value: QueryValue
            /// The number of matches.
            public let count: Int
        }

        /// The field.
        public let field: String
        /// The counts, highest first.
        public let counts: [Count]
    }

    /// The matches on this page.
    public let records: [Match]
    /// The `page` of the query for the next page; nil after the last.
    public let nextPage: String?
    /// The number of all matches, if the query asked for it.
    public let total: Int?
    /// The facets, if the query asked for any.
    public let facets: [Facet]?
    /// Reasons why the result may not be what was meant; nil if there are none.
    public let warnings: [QueryWarning]?
    /// The ranges of sites that a partitioned centre left out; nil if there are none.
    public let missing: [MissingRange]?
    /// The sites whose latest records may be absent; nil if there are none.
    public let stale: StaleSites?

    private enum CodingKeys: String, CodingKey {
        case records, total, facets, warnings, missing, stale
        case nextPage = "page"
    }

    /// Decodes a response. The names in values are used as they are, without case conversion.
    package init(json: [UInt8]) throws {
        self = try JSONDecoder().decode(Self.self, from: Data(json))
    }
}

/// A JSON scalar in a filter or a facet. Literals convert to it.
public enum QueryValue: Hashable, Sendable {
    /// `null`.
    case null
    /// `true` or `false`.
    case bool(Bool)
    /// A number.
    case number(Double)
    /// A string.
    case string(String)
}

extension QueryValue: Codable {
    /// Decodes a JSON scalar.
    public init(from decoder: any Decoder) throws {
        let scalar = try decoder.singleValueContainer()
        if scalar.decodeNil() {
            self = .null
        } else if let flag = try? scalar.decode(Bool.self) {
            self = .bool(flag)
        } else if let number = try? scalar.decode(Double.self) {
            self = .number(number)
        } else {
            self = .string(try scalar.decode(String.self))
        }
    }

    /// Encodes a JSON scalar.
    public func encode(to encoder: any Encoder) throws {
        var scalar = encoder.singleValueContainer()
        switch self {
        case .null: try scalar.encodeNil()
        case .bool(let flag): try scalar.encode(flag)
        case .number(let number): try scalar.encode(number)
        case .string(let text): try scalar.encode(text)
        }
    }
}

extension QueryValue: ExpressibleByBooleanLiteral, ExpressibleByIntegerLiteral,
    ExpressibleByFloatLiteral, ExpressibleByStringLiteral
{
    /// Converts a literal.
    public init(booleanLiteral value: Bool) { self = .bool(value) }
    /// Converts a literal.
    public init(integerLiteral value: Double) { self = .number(value) }
    /// Converts a literal.
    public init(floatLiteral value: Double) { self = .number(value) }
    /// Converts a literal.
    public init(stringLiteral value: String) { self = .string(value) }
}
