// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The token that wrote a record: `NAME`, or `PARENT/NAME` for a delegated one.
///
/// The server sets it, so a client cannot forge it. Layout: `RecordFormat`.
package struct WriterName: Hashable, Sendable {
    package static let tag: UInt8 = 141
    package static let fieldByteCountMax: Int = 4 + 2 * Name.byteCountMax

    package let field: Extensions.Field

    /// The length of the extension with its tag and length.
    package var fieldByteCount: Int { 3 + field.bytes.count }

    package init(of token: AppToken) {
        field = Extensions.Field(tag: Self.tag, bytes: Array(token.writer.utf8))
    }

    /// Takes the extension as it is, in order to copy it.
    package init?(_ extensions: Extensions) {
        guard let bytes = extensions[Self.tag], 3 + bytes.count <= Self.fieldByteCountMax else {
            return nil
        }
        field = Extensions.Field(tag: Self.tag, bytes: bytes)
    }

    /// Whether the record names this writer.
    package func wrote(_ record: Record) -> Bool { record.extensions[Self.tag] == field.bytes }
}

extension AppToken {
    /// The name that the token's records carry. No name contains `/`, so a token cannot take the
    /// name of a stored token or of another parent's child.
    package var writer: String { descent.map { "\($0.parentName)/\(name)" } ?? name }
}

extension Record {
    /// `AppToken.writer` of the client that wrote it; nil if unknown or malformed.
    package var writer: String? {
        guard let bytes = extensions[WriterName.tag] else { return nil }
        let text = String(decoding: bytes, as: UTF8.self)
        let names: [Substring] = text.split(separator: "/", omittingEmptySubsequences: false)
        return names.count <= 2 && names.allSatisfy { Name.isValid($0) } ? text : nil
    }
}
