// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics
internal import MeshCore
internal import MeshTransport

/// An HTTP proxy that supports CONNECT.
public struct HTTPProxy: Sendable {
    let link: LinkProxy

    /// Parses `[http://][USER:PASSWORD@]HOST:PORT`, with percent-encoded credentials.
    public init?(_ text: String) {
        var rest = text.dropFirst(text.lowercased().hasPrefix("http://") ? 7 : 0)
        if rest.hasSuffix("/") { rest.removeLast() }
        guard !rest.contains("/") else { return nil }
        var credentials: String?
        if let at = rest.lastIndex(of: "@") {
            guard let pair = rest[..<at].percentDecoded, pair.contains(":") else {
                return nil
            }
            credentials = Data(pair.utf8).base64EncodedString()
            rest = rest[at...].dropFirst()
        }
        guard let address = Address(String(rest)) else { return nil }
        link = LinkProxy(address: address, credentials: credentials)
    }
}
