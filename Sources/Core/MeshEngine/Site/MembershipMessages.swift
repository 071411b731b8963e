// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshTrust

extension Membership {
    mutating func receive(
        gossip bytes: [UInt8], from peer: NodeID, now: Instant
    ) throws(PeerFault) {
        do throws(WireError) {
            var reader = WireReader(bytes)
            let gossip: [Rumour] = try Rumour.decode(from: &reader)
            try reader.finish()
            for item in gossip { receiveRumour(item, from: peer, now) }
        } catch {
            throw .violation(.malformed(.rumours, error), .rumoursMalformed)
        }
    }

    /// After a restart, replays the stored message (a `Presence`) in which a node announced that it
    /// was leaving. If the message is unreadable, the node only counts as unreachable.
    mutating func restoreDeparture(of known: KnownNode, now: Instant) {
        guard let bytes = known.departure else { return }
        var reader = WireReader(bytes)
        guard let presence = try? Presence(from: &reader) else { return }
        receiveRumour(.presence(presence, address: nil), from: known.certificate.node, now)
    }
}

extension LinkMessage {
    static func gossip(_ items: [Rumour]) -> LinkMessage {
        var writer = WireWriter()
        Rumour.encode(items, to: &writer)
        return .rumours(writer.bytes)
    }
}
