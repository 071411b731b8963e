// SPDX-License-Identifier: Apache-2.0

/// A code in an API response that programs can rely on. Its spelling never changes.
///
/// It is not an enum, because a newer server may send a code that this program does not know.
/// `Subject` only keeps the different sets of codes apart.
public struct StableCode<Subject>: RawRepresentable, Hashable, Codable, Sendable,
    CustomStringConvertible
{
    /// The code in JSON.
    public let rawValue: String

    /// Accepts any code, including an unknown one.
    public init(rawValue: String) { self.rawValue = rawValue }

    /// The code as commands print it.
    public var description: String { rawValue }
}

/// Why a server or a scope is not in sync.
extension StableCode<WhyView> {
    /// It is in sync.
    public static let inStep = Self(rawValue: "in_step")
    /// It is reached through other servers.
    public static let relayed = Self(rawValue: "relayed")
    /// Records are still on their way.
    public static let behind = Self(rawValue: "behind")
    /// Nothing responds at the address.
    public static let unreachable = Self(rawValue: "unreachable")
    /// The name does not resolve.
    public static let dnsFailed = Self(rawValue: "dns_failed")
    /// A web server responds, such as a captive portal.
    public static let webServer = Self(rawValue: "web_server")
    /// The address is this server's own.
    public static let ownAddress = Self(rawValue: "own_address")
    /// A server of another mesh responds.
    public static let wrongMesh = Self(rawValue: "wrong_mesh")
    /// The two programs share no version of the protocol.
    public static let noCommonVersion = Self(rawValue: "no_common_version")
    /// A certificate was refused.
    public static let certificateRefused = Self(rawValue: "certificate_refused")
    /// An operator has revoked the server.
    public static let revoked = Self(rawValue: "revoked")
    /// The server has left the mesh.
    public static let left = Self(rawValue: "left")
    /// A certificate does not grant access to the scope.
    public static let noGrant = Self(rawValue: "no_grant")
    /// The namespace is not known here.
    public static let policyUnknown = Self(rawValue: "policy_unknown")
    /// The disk is full.
    public static let diskFull = Self(rawValue: "disk_full")
    /// A clock is far from the others.
    public static let clockSuspect = Self(rawValue: "clock_suspect")
    /// Corrupt records are being refetched from peers.
    public static let damaged = Self(rawValue: "damaged")
}

/// How an address was discovered.
extension StableCode<AddressView> {
    /// It is in the settings or the enrolment ticket.
    public static let seed = Self(rawValue: "seed")
    /// Multicast announced it.
    public static let beacon = Self(rawValue: "beacon")
    /// It was saved before the last restart.
    public static let remembered = Self(rawValue: "remembered")
    /// A peer advertised it.
    public static let told = Self(rawValue: "told")
}

/// The health of a site.
extension StableCode<SiteView> {
    /// All of its servers are unreachable.
    public static let dark = Self(rawValue: "dark")
    /// Some of its servers are unreachable.
    public static let partly = Self(rawValue: "partly")
    /// A server reports a health issue.
    public static let troubled = Self(rawValue: "troubled")
    /// A server has been missing records for a long time.
    public static let behind = Self(rawValue: "behind")
    /// A server has not reported its health.
    public static let unknown = Self(rawValue: "unknown")
    /// The site is healthy.
    public static let well = Self(rawValue: "well")
}

/// A server's progress with a content release.
extension StableCode<ServerContentView> {
    /// It serves its target release.
    public static let active = Self(rawValue: "active")
    /// Chunks are missing.
    public static let fetching = Self(rawValue: "fetching")
    /// It has the release, and waits for its neighbours or the activation time.
    public static let ready = Self(rawValue: "ready")
    /// Its rollout stage has not begun.
    public static let held = Self(rawValue: "held")
    /// It cannot serve the release.
    public static let failed = Self(rawValue: "failed")
}
