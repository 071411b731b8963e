// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Where apps reach a server of their site, as that server says of itself.
///
/// Layout: the article `SiteRecords`.
package struct AppAddresses: Hashable, Sendable {
    /// Most addresses of a server.
    package static let countMax = 16
    /// The media type of its record.
    package static let contentType = "application/vnd.mesh.addresses"
    private static let folder = "apps/"

    /// `http://HOST:PORT`, in order.
    package let urls: [String]

    /// Takes addresses, of very many the first.
    package init(_ urls: some Sequence<String>) {
        self.urls = Array(Set(urls.filter(Self.isValid)).sorted().prefix(Self.countMax))
    }

    /// Under which key a server writes, in the namespace in which it says how it is.
    package static func key(of node: NodeID) throws(KeyError) -> RecordKey {
        try RecordKey(folder + node.description)
    }

    /// Under which key the last server writes that took an address which the site's servers share.
    package static func key(ofShared address: String) throws(KeyError) -> RecordKey {
        try RecordKey("address/" + address)
    }

    /// With what the keys of all servers begin.
    package static var prefix: [UInt8] { Array(folder.utf8) }

    /// A URL of a server without a path: nothing that a page or a terminal takes for more.
    private static func isValid(_ url: String) -> Bool {
        let schemes = ["http://", "https://"]
        guard let scheme = schemes.first(where: { url.hasPrefix($0) }), url.utf8.count <= 255 else {
            return false
        }
        return Address(String(url.dropFirst(scheme.count))) != nil
    }

    /// The body of a record.
    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.count(urls.count)
        for url in urls { writer.short(url.utf8) }
        return writer.bytes
    }

    /// Decodes the body of a record.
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
