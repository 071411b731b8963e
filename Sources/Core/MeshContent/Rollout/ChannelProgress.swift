// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// One server's rollout status for one content channel, as reported to its site and the centre.
package struct ChannelProgress: Hashable, Sendable {
    /// The server's progress towards the target release.
    package enum Phase: UInt8, Sendable {
        case active = 0
        case fetching = 1
        /// Downloaded. The server awaits its peers, the activation time or the health check.
        case ready = 2
        /// The download, the activation or the stored files have a problem, which `reason` gives.
        case failed = 3
        /// The rollout stage that includes this site has not opened.
        case held = 4
        /// The release failed the probe, which is this server's health check after activation.
        case refused = 5

        /// The name in command output and JSON.
        package var name: String {
            switch self {
            case .active: "active"
            case .fetching: "fetching"
            case .ready: "ready"
            case .failed, .refused: "failed"
            case .held: "held"
            }
        }

        package var isFailure: Bool { self == .failed || self == .refused }
    }

    package let channel: String
    /// The release that is being served, if any.
    package let active: ReleaseNumber?
    /// The release that the server is working towards.
    package let target: ReleaseNumber
    package let phase: Phase
    /// How much of the target has been downloaded.
    package let storedBytes: UInt64
    package let totalBytes: UInt64
    /// Why the server has failed or is waiting; otherwise empty.
    package let reason: String

    package init(
        channel: String, active: ReleaseNumber?, target: ReleaseNumber, phase: Phase,
        storedBytes: UInt64, totalBytes: UInt64, reason: String = ""
    ) {
        self.channel = channel
        self.active = active
        self.target = target
        self.phase = phase
        self.storedBytes = storedBytes
        self.totalBytes = totalBytes
        self.reason = reason
    }

    /// Encodes a server's status record: a format version, then one entry for each channel.
    package static func encode(_ statuses: [ChannelProgress]) -> [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.count(statuses.count)
        for status in statuses {
            writer.short(status.channel.utf8)
            writer.u32(status.active?.epoch ?? 0)
            writer.u64(status.active?.version ?? 0)
            writer.u32(status.target.epoch)
            writer.u64(status.target.version)
            writer.u8(status.phase.rawValue)
            writer.u64(status.storedBytes)
            writer.u64(status.totalBytes)
            writer.medium(Array(status.reason.utf8.prefix(200)))
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> [ChannelProgress] {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("status version") }
        let count = try reader.count("channels", limit: 1024)
        var statuses: [ChannelProgress] = []
        for _ in 0..<count {
            let channel = try reader.name("channel")
            let active = ReleaseNumber(epoch: try reader.u32(), version: try reader.u64())
            let target = ReleaseNumber(epoch: try reader.u32(), version: try reader.u64())
            guard let phase = Phase(rawValue: try reader.u8()) else { throw .invalid("phase") }
            let (stored, total) = (try reader.u64(), try reader.u64())
            let reason = String(decoding: try reader.medium("reason", limit: 256), as: UTF8.self)
            statuses.append(
                ChannelProgress(
                    channel: channel, active: active.version == 0 ? nil : active, target: target,
                    phase: phase, storedBytes: stored, totalBytes: total, reason: reason))
        }
        try reader.finish()
        return statuses
    }

    package static func key(of node: NodeID) throws(KeyError) -> RecordKey {
        try RecordKey("content/\(node)")
    }

    package static func node(of key: RecordKey) -> NodeID? {
        let parts = key.description.split(separator: "/")
        guard parts.count == 2, parts[0] == "content" else { return nil }
        return Hex.decode(parts[1]).flatMap { NodeID($0) }
    }
}
