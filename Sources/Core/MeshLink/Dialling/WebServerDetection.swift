// SPDX-License-Identifier: Apache-2.0

/// Recognises a web server, such as a captive portal, by its response to the link's preamble.
enum WebServerDetection {
    /// Completes the preamble to an HTTP request, for servers that wait for the end of the line.
    ///
    /// It starts with a tab so that a mesh server that was merely slow reads a valid length and
    /// waits, instead of reporting a protocol error.
    static let probe = Array("\t/ HTTP/1.0\r\n\r\n".utf8)

    /// A server that cannot parse the request line may send a page without a header (HTTP/0.9).
    private static let signatures = ["http/", "<!doctype", "<html"].map { Array($0.utf8) }

    /// Whether a response comes from a web server; nil if it is too short to tell.
    static func isWebServer(_ response: some Collection<UInt8>) -> Bool? {
        let start = response.prefix(16).map { (0x41...0x5a).contains($0) ? $0 | 0x20 : $0 }
        if signatures.contains(where: { start.starts(with: $0) }) { return true }
        return signatures.contains { $0.starts(with: start) } ? nil : false
    }
}
