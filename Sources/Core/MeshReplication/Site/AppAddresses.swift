// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The URLs at which clients can reach a server, which it publishes to its site as a record.
///
/// The article `SiteRecords` has the layout.
package struct AppAddresses: Hashable, Sendable {
    package static let countMax = 16
    package static let contentType = "application/vnd.mesh.addresses"
    private static let folder = "apps/"

    /// Sorted, and of the form `http://HOST:PORT` or `https://HOST:PORT`.
    package let urls: [String]

    /// Drops invalid and duplicate URLs, and keeps the first `countMax` in sorted order.
    package init(_ urls: some Sequence<String>) {
        self.urls = Array(Set(urls.filter(Self.isValid)).sorted().prefix(Self.countMax))
    }

    /// The key of a server's record in its site's `_status` scope.
    package static func key(of node: NodeID) throws(KeyError) -> RecordKey {
        try RecordKey(folder + node.description)
    }

    /// The key that a server writes when it takes over an address that the site's servers share.
    package static func key(ofShared address: String) throws(KeyError) -> RecordKey {
        try RecordKey("address/" + address)
    }

    package static var prefix: [UInt8] { Array(folder.utf8) }

    /// Accepts only a scheme, host and port, so that the URL is safe in a web page or a terminal.
    private static func isValid(_ url: String) -> Bool {
        let schemes = ["http://", "https://"]
        guard let scheme = schemes.first(where: { url.hasPrefix($0) }), url.utf8.count <= 255 else {
            return false
        }
        return Address(String(url.dropFirst(scheme.count))) != nil
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.count(urls.count)
        for url in urls { writer.short(url.utf8) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("addresses version") }
        var urls: [String] = []
        for _ in 0..<(try reader.count("addresses", limit: Self.countMax)) {
            let url = String(decoding: try reader.short(), as: UTF8.self)
            guard Self.isValid(url) else { throw .invalid("address") }
            if let last = urls.last, last >= url { throw .unordered("addresses") }
            urls.append(url)
        }
        self.urls = urls
        try reader.finish()
    }
}
