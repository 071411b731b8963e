// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshTesting
import Testing

/// Generates valid and invalid test vectors for client tokens, diagnostic requests (inquiries) and
/// server URLs.
///
/// The numeric arguments of `replacing` are a byte to corrupt and the bytes that follow it. They
/// change a grant's permission from 2 (add) to the undefined 4, an inquiry's topic from 2 (`why`)
/// to the undefined 99, and a response's HTTP status from 200 to 100.
enum SiteVectors {
    static func write() throws {
        let grants = try ["orders:a:till-4/", "*:r"].map { try #require(AppGrant($0)) }
        let token = AppToken(
            name: "till-4", hash: TestMesh.bytes(4, 4), expires: 1_800_000_000_000, grants: grants)
        try `The vectors`().writeValid(
            "token", token.encoded,
            "A token that may read everything and add orders under till-4/.")
        let bytes = token.encoded
        func writeInvalid(_ format: String, _ fault: String, _ bytes: [UInt8], _ text: String)
            throws
        {
            try RecordVectors.writeRefused(format, fault, bytes, text)
        }
        try writeInvalid("token", "version", [2] + bytes.dropFirst(), "Unsupported version 2.")
        try writeInvalid(
            "token", "right", RecordVectors.replacing(bytes, [2, 7, 0], [4, 7, 0]),
            "Unknown permission 4.")
        try writeInvalid(
            "token", "name",
            RecordVectors.replacing(bytes, Array("till-4".utf8), Array("till 4".utf8)),
            "A name with a space.")
        let inquiry = Inquiry(number: 0x0102_0304_0506_0708, .why, subject: "hq/centre").encoded
        try `The vectors`().writeValid(
            "inquiry", inquiry, "Asks why a server is out of sync with hq/centre.")
        try writeInvalid(
            "inquiry", "topic", RecordVectors.replacing(inquiry, [2, 9], [99, 9]),
            "Unknown topic 99.")
        let response = Inquiry.Response(number: 7, status: 200, body: Array("{}".utf8)).encoded
        try `The vectors`().writeValid("inquiry-answer", response, "A response with status 200.")
        try writeInvalid(
            "inquiry-answer", "status", RecordVectors.replacing(response, [200, 0], [100, 0]),
            "HTTP status 100, which is not a final status.")
        let urls = ["http://10.1.2.3:7373", "https://till.example:443"]
        let addresses = AppAddresses(urls)
        try `The vectors`().writeValid("addresses", addresses.encoded, "Two addresses of a server.")
        func list(_ urls: [String]) -> [UInt8] {
            var writer = WireWriter()
            writer.u8(1)
            writer.count(urls.count)
            for url in urls { writer.short(url.utf8) }
            return writer.bytes
        }
        try writeInvalid(
            "addresses", "order", list(urls.reversed()), "Addresses in descending order.")
        try writeInvalid(
            "addresses", "scheme", list(["javascript://x:1"]), "A URL with the scheme javascript.")
        try writeInvalid(
            "addresses", "path", list(["http://10.1.2.3:7373/x"]), "An address with a path.")
    }
}
