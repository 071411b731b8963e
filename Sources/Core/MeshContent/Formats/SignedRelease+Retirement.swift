// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshTrust

/// The root document's allowlist retires publish keys, and names the releases that outlast them.
extension SignedRelease {
    /// The entry that retires the keys of one epoch of a channel.
    package static func retirementMark(of channel: String, epoch: UInt32) -> Digest {
        var writer = WireWriter()
        writer.short(channel.utf8)
        writer.u32(epoch)
        return Blake2b.hash(Array("MESH1 retired publishers".utf8) + writer.bytes)
    }

    package var allowlistEntry: Digest { Allowlist.entry(of: body, for: .release) }

    /// Whether a server may serve the release, and an installer may install it.
    package func isTrusted(under root: RootDocument) -> Bool {
        let mark: Digest = Self.retirementMark(of: delegation.channel, epoch: delegation.epoch)
        return delegation.isTrusted
            && (!root.allowlist.contains(mark) || root.allowlist.contains(allowlistEntry))
    }
}
