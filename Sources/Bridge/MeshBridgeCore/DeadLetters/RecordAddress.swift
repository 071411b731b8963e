// SPDX-License-Identifier: Apache-2.0

/// The record that an event or a message concerns.
package struct RecordAddress: Hashable, Sendable {
    package let namespace: String
    /// Nil in a shared namespace, and for a write to the server's own site.
    package let site: String?
    /// Keys are compared as bytes, because `String` ignores Unicode normalization differences.
    private let keyBytes: [UInt8]

    package init(namespace: String, site: String?, key: String) {
        self.namespace = namespace
        self.site = site
        keyBytes = Array(key.utf8)
    }

    package init(_ write: MappedWrite) {
        self.init(namespace: write.namespace, site: write.site, key: write.key)
    }

    package var key: String { String(decoding: keyBytes, as: UTF8.self) }
    package var fingerprint: String { Fingerprint.of([namespace, site ?? ""], body: keyBytes) }
}
