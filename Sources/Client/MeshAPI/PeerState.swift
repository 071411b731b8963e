// SPDX-License-Identifier: Apache-2.0

/// A node's membership state, as the responding server sees it.
public enum PeerState: String, CaseIterable, Codable, Sendable {
    /// It is the responding server.
    case own = "self"
    /// It is reachable, directly or according to another server.
    case alive
    /// It has recently stopped responding.
    case suspect
    /// It is unreachable. Attempts to reconnect continue indefinitely.
    case away
    /// It has left the mesh, or another host has taken over its name.
    case left
    /// An operator has revoked it.
    case revoked

    /// Whether it still belongs to the mesh.
    public var isMember: Bool { self != .left && self != .revoked }
}
