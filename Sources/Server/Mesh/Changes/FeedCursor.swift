// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Where a client of the feed stands: `EPOCH-POSITION` for the server that said it. Where a
/// checkpoint follows after another `-`, the other servers of the site go on from there too.
package struct FeedCursor: Sendable {
    let epoch: [UInt8]
    let bookmark: Bookmark

    init(epoch: [UInt8], _ bookmark: Bookmark) { (self.epoch, self.bookmark) = (epoch, bookmark) }

    /// - Throws: for what no server has ever said.
    init(_ text: String) throws {
        let parts = text.split(separator: "-", maxSplits: 2, omittingEmptySubsequences: false)
        guard parts.count >= 2, let epoch = Hex.decode(parts[0]),
            let position = FeedPosition(String(parts[1]))
        else {
            throw MeshError(
                .badCursor, "'\(text)' is not a cursor; pass one from a list or a checkpoint")
        }
        self.epoch = epoch
        bookmark = Bookmark(
            position: position,
            checkpoint: parts.count == 3 ? Base64URL.decode(parts[2]) : nil)
    }

    static func text(of position: FeedPosition, in epoch: [UInt8]) -> String {
        "\(Hex.encode(epoch))-\(position)"
    }

    package var text: String {
        let own = Self.text(of: bookmark.position, in: epoch)
        return bookmark.checkpoint.map { "\(own)-\(Base64URL.encode($0))" } ?? own
    }
}

/// Bytes as text that needs no escapes in a URL (RFC 4648, §5), without padding.
private enum Base64URL {
    static func encode(_ bytes: [UInt8]) -> String {
        Data(bytes).base64EncodedString().replacing("+", with: "-").replacing("/", with: "_")
            .replacing("=", with: "")
    }

    static func decode(_ text: Substring) -> [UInt8]? {
        let plain = text.replacing("-", with: "+").replacing("_", with: "/")
        let padding = String(repeating: "=", count: (4 - plain.utf8.count % 4) % 4)
        return Data(base64Encoded: plain + padding).map { Array($0) }
    }
}
