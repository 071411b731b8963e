// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshRules
internal import MeshStore

/// A client's position in the change feed, written as `EPOCH-POSITION[-CHECKPOINT]`.
///
/// The epoch identifies the database that issued the cursor, and the position is valid only there.
/// The checkpoint lets the site's other servers resume the feed too.
package struct FeedCursor: Sendable {
    let epoch: [UInt8]
    let bookmark: Bookmark

    init(epoch: [UInt8], _ bookmark: Bookmark) { (self.epoch, self.bookmark) = (epoch, bookmark) }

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

/// URL-safe Base64 (RFC 4648, §5), without padding.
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
