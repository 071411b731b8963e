// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Decides which messages may overtake each other. Messages of one class stay in order.
enum TrafficClass: Hashable {
    /// Overtakes everything else.
    case control
    /// Anti-entropy messages and ordered pings.
    case ordered
    case records(Scope)
    case content
    /// The tunnels of carried links.
    case carried

    init(of message: [UInt8]) {
        var reader = WireReader(message)
        let tag = (try? reader.u8()) ?? 0
        switch LinkMessage.Tag(rawValue: tag) {
        case .commits: self = (try? reader.scope()).map(Self.records) ?? .control
        case .syncTurn, .syncAnswer, .syncEnd: self = .ordered
        case .tunnel: self = .carried
        case .ping: self = (try? reader.u64()) == LinkMessage.orderedPing ? .ordered : .control
        default: self = tag == CompressionFormat.contentTag ? .content : .control
        }
    }

    /// Whether an ordered message must also wait for all records queued before it.
    ///
    /// The messages that start or end an anti-entropy round wait, or the round would request the
    /// queued records again. The messages in between do not wait, so that the round can compare the
    /// next scope while the records of the previous scope are being sent.
    static func isBarrier(_ message: [UInt8]) -> Bool {
        // The tags of the parts that start a round; see `SyncProtocol`.
        let (summary, inSync, scopes): (UInt8, UInt8, UInt8) = (1, 2, 3)
        let part = message.dropFirst().first
        switch message.first.flatMap(LinkMessage.Tag.init) {
        case .syncTurn: return part == summary
        case .syncAnswer: return part == inSync || part == scopes
        default: return true
        }
    }

    /// Whether the class is subject to the send window and to fragmentation.
    var isBulk: Bool { self != .control && self != .ordered }

    /// The priority of a bulk class, lowest first. Built-in scopes lead, because they carry the
    /// policies that are needed to validate other records.
    var rank: Int {
        guard case .records(let scope) = self else { return self == .carried ? 3 : 2 }
        return scope.isBuiltIn ? 0 : 1
    }
}
