// SPDX-License-Identifier: Apache-2.0

/// Whether a node is there, as the one that answers sees it.
public enum PeerState: String, CaseIterable, Codable, Sendable {
    /// It is the one that answers.
    case own = "self"
    /// It is heard, here or by somebody who would know.
    case alive
    /// It has just stopped answering.
    case suspect
    /// It does not answer, and is tried for ever.
    case away
    /// It has left the mesh, or another box has its name.
    case left
    /// An operator has taken it out of the mesh.
    case revoked

    /// Whether it still belongs to the mesh.
    public var isMember: Bool { self != .left && self != .revoked }
}
