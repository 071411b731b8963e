// SPDX-License-Identifier: Apache-2.0

internal import MeshEngine

/// Collects the messages of several engine steps, so that each link gets them in one write.
final class SendBuffer {
    private static let bytesMax: Int = 64 << 10

    private var messages: [LinkID: [[UInt8]]] = [:]
    private var byteCount: Int = 0

    func add(_ more: [[UInt8]], for link: LinkID, to links: LinkHandler) {
        messages[link, default: []] += more
        for message in more { byteCount += message.count }
        if byteCount >= Self.bytesMax { flush(to: links) }
    }

    func flush(to links: LinkHandler) {
        guard !messages.isEmpty else { return }
        byteCount = 0
        for (link, list) in exchange(&messages, with: [:]) { links.send(list, on: link) }
    }
}
