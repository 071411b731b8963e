// SPDX-License-Identifier: Apache-2.0

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

/// The version of all JSON responses. Within a version, fields are added but never changed or
/// removed.
public let meshAPIVersion = 1

/// Encodes and decodes the HTTP API's JSON, whose keys are sorted and in snake case.
public enum MeshJSON {
    /// Encodes a request or a response.
    public static func encode(_ value: some Encodable) throws -> Data {
        let encoder = JSONEncoder()
        encoder.keyEncodingStrategy = .convertToSnakeCase
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return try encoder.encode(value)
    }

    /// Decodes a request or a response.
    public static func decode<T: Decodable>(_ type: T.Type, from data: Data) throws -> T {
        let decoder = JSONDecoder()
        if !(type is any SnakeCaseKeyed.Type) {
            decoder.keyDecodingStrategy = .convertFromSnakeCase
        }
        return try decoder.decode(type, from: data)
    }
}

/// A response whose coding keys are already in snake case. Converting the keys of thousands of
/// entries would take longer than parsing them.
protocol SnakeCaseKeyed {}
