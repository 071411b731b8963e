// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The name with which a connector marks its writes, so that its own sinks can skip them.
///
/// It is a label and no credential: any writer can give any origin. Layout: `RecordFormat`.
package struct WriteOrigin: Hashable, Sendable {
    private static let tag: UInt8 = 133

    /// Follows the syntax of site names.
    package let name: String

    package init?(_ name: String) {
        guard Name.isValid(name) else { return nil }
        self.name = name
    }

    package init?(_ extensions: Extensions) {
        guard let bytes = extensions[Self.tag] else { return nil }
        self.init(String(decoding: bytes, as: UTF8.self))
    }

    package var field: Extensions.Field { Extensions.Field(tag: Self.tag, bytes: Array(name.utf8)) }

    /// The length of the extension with its tag and length.
    package var fieldByteCount: Int { 3 + name.utf8.count }
}
