// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The client side of HTTP CONNECT (RFC 9110, section 9.3.6).
package struct ProxyHandshake: Sendable {
    private static let responseBytesMax = 16 << 10

    /// The bytes to send first.
    package let request: [UInt8]
    private var line: [UInt8] = []
    private var status: Int?
    private var byteCount = 0

    /// - Parameter credentials: `user:password` in Base64.
    package init(to target: Address, credentials: String?) {
        let authorization = credentials.map { "Proxy-Authorization: Basic \($0)\r\n" } ?? ""
        request = Array(
            "CONNECT \(target) HTTP/1.1\r\nHost: \(target)\r\n\(authorization)\r\n".utf8)
    }

    /// Returns the bytes that follow the response once the tunnel is open, and nil until then.
    package mutating func receive(_ bytes: [UInt8]) throws(DialError) -> [UInt8]? {
        for (index, byte) in bytes.enumerated() {
            byteCount += 1
            guard byteCount <= Self.responseBytesMax else {
                throw DialError("its response header exceeds \(Self.responseBytesMax) bytes")
            }
            guard byte == UInt8(ascii: "\n") else {
                if byte != UInt8(ascii: "\r") { line.append(byte) }
                continue
            }
            if status == nil {
                status = try parseStatus()
            } else if line.isEmpty {
                if let status, status >= 200 { return Array(bytes[(index + 1)...]) }
                status = nil
            }
            line = []
        }
        return nil
    }

    private func parseStatus() throws(DialError) -> Int {
        let words = String(decoding: line, as: UTF8.self).split(separator: " ")
        guard words.count >= 2, words[0].hasPrefix("HTTP/1."), let code = Int(words[1]) else {
            throw DialError("its response is not HTTP")
        }
        switch code {
        case 100..<300: return code
        case 401, 407: throw DialError("it requires a valid user and password (HTTP \(code))")
        case 403: throw DialError("it forbids CONNECT to this host or port (HTTP 403)")
        default: throw DialError("it could not open the tunnel (HTTP \(code))")
        }
    }
}
