// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshCrypto

/// Signs requests as the Standard Webhooks specification prescribes.
package struct WebhookSigner: Sendable {
    private let keys: [[UInt8]]

    /// - Parameter secrets: `whsec_` and base64, one per line. Several allow a rotation.
    package init(secrets: String) throws(BridgeError) {
        let lines = secrets.split(whereSeparator: \.isWhitespace)
        keys = lines.compactMap { line in
            Data(base64Encoded: String(line.trimmingPrefix("whsec_"))).map(Array.init)
        }
        guard !keys.isEmpty, keys.count == lines.count, keys.allSatisfy({ $0.count >= 24 }) else {
            throw BridgeError("a webhook secret must be whsec_ and at least 24 bytes in base64")
        }
    }

    package func headers(id: String, seconds: UInt64, body: [UInt8]) -> [(String, String)] {
        let content = Array("\(id).\(seconds).".utf8) + body
        let signatures = keys.map {
            "v1," + Data(HMACSHA256.tag(content, key: $0)).base64EncodedString()
        }
        return [
            ("webhook-id", id), ("webhook-timestamp", "\(seconds)"),
            ("webhook-signature", signatures.joined(separator: " ")),
        ]
    }
}
