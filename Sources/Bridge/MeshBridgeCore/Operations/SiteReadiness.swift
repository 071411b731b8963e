// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// The checks that `meshbridge check` makes on a site's servers and namespace policies.
package struct SiteReadiness: Sendable {
    private let servers: [PeerState]
    private let reachesCentre: Bool

    package init(servers: [PeerState], reachesCentre: Bool) {
        self.servers = servers
        self.reachesCentre = reachesCentre
    }

    /// Throws if the site has too few servers for the durability level `ack`.
    ///
    /// - Returns: a warning if that level is only temporarily unreachable.
    package func check(ack: String) throws(BridgeError) -> String? {
        if ack == "central", !reachesCentre {
            return "the ack central will wait, because the centre is unreachable"
        }
        guard ack.hasPrefix("site:"), let needed = Int(ack.trimmingPrefix("site:")) else {
            return nil
        }
        let members = servers.count(where: \.isMember)
        guard needed <= members else {
            throw BridgeError("the ack \(ack) needs \(needed) servers, but the site has \(members)")
        }
        let up = servers.count { $0 == .own || $0 == .alive }
        return needed <= up ? nil : "the ack \(ack) will wait: \(up) of \(members) servers are up"
    }

    /// Throws if the bridge's own namespace would lose records. Retention is harmless in a
    /// key-value (`register`) namespace, where it removes only tombstones.
    ///
    /// - Returns: a warning if operators at the centre cannot write requests there.
    package static func check(own policy: NamespaceView) throws(BridgeError) -> String? {
        let subject = "the namespace '\(policy.name)'"
        if policy.dropped == true { throw BridgeError("\(subject) was dropped") }
        if policy.merge == "log", let retain = policy.retain {
            throw BridgeError(
                "\(subject) would expire progress and dead letters after \(retain); use a register")
        }
        guard policy.writers == "site" else { return nil }
        return "\(subject) needs '--writers any' for requests from the centre"
    }
}
