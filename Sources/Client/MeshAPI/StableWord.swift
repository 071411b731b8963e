// SPDX-License-Identifier: Apache-2.0

/// A word of the API that programs decide on. Its spelling never changes.
///
/// It is no enum, because a newer server may say a word that this program does not know.
public struct StableWord<Subject>: RawRepresentable, Hashable, Codable, Sendable,
    CustomStringConvertible
{
    /// The word in JSON.
    public let rawValue: String

    /// Takes any word.
    public init(rawValue: String) { self.rawValue = rawValue }

    /// The word as commands print it.
    public var description: String { rawValue }
}

/// What keeps a server or a scope from being in step.
extension StableWord<WhyView> {
    /// Nothing is in the way.
    public static let inStep = Self(rawValue: "in_step")
    /// It is reached through other servers.
    public static let relayed = Self(rawValue: "relayed")
    /// Records are still on their way.
    public static let behind = Self(rawValue: "behind")
    /// Nothing answers.
    public static let unreachable = Self(rawValue: "unreachable")
    /// The name does not resolve.
    public static let dnsFailed = Self(rawValue: "dns_failed")
    /// A web server answers, such as a captive portal.
    public static let webServer = Self(rawValue: "web_server")
    /// This server itself answers there.
    public static let ownAddress = Self(rawValue: "own_address")
    /// A server of another mesh answers.
    public static let wrongMesh = Self(rawValue: "wrong_mesh")
    /// The two programs share no version of the protocol.
    public static let noCommonVersion = Self(rawValue: "no_common_version")
    /// A certificate was not taken.
    public static let certificateRefused = Self(rawValue: "certificate_refused")
    /// An operator has taken the server out of the mesh.
    public static let revoked = Self(rawValue: "revoked")
    /// The server has left the mesh.
    public static let left = Self(rawValue: "left")
    /// A certificate does not allow to hold it.
    public static let noGrant = Self(rawValue: "no_grant")
    /// The namespace is not known here.
    public static let policyUnknown = Self(rawValue: "policy_unknown")
    /// The disk has no room.
    public static let diskFull = Self(rawValue: "disk_full")
    /// A clock is far from the others.
    public static let clockSuspect = Self(rawValue: "clock_suspect")
    /// Records have rotted, and are asked for.
    public static let damaged = Self(rawValue: "damaged")
}

/// How an address came to be known.
extension StableWord<AddressView> {
    /// Settings or the ticket name it.
    public static let seed = Self(rawValue: "seed")
    /// Multicast announced it.
    public static let beacon = Self(rawValue: "beacon")
    /// An earlier process knew it.
    public static let remembered = Self(rawValue: "remembered")
    /// A peer told it.
    public static let told = Self(rawValue: "told")
}

/// How a site is.
extension StableWord<SiteView> {
    /// No server of it is heard.
    public static let dark = Self(rawValue: "dark")
    /// Some of its servers are not heard.
    public static let partly = Self(rawValue: "partly")
    /// A server says that something is wrong with it.
    public static let troubled = Self(rawValue: "troubled")
    /// A server has lacked records for long.
    public static let behind = Self(rawValue: "behind")
    /// A server has not said how it is.
    public static let unknown = Self(rawValue: "unknown")
    /// None of that.
    public static let well = Self(rawValue: "well")
}

/// How far a server is with a release.
extension StableWord<ServerContentView> {
    /// It serves what it should.
    public static let active = Self(rawValue: "active")
    /// Chunks are missing.
    public static let fetching = Self(rawValue: "fetching")
    /// It waits for its neighbours or its hour.
    public static let ready = Self(rawValue: "ready")
    /// Its stage has not begun.
    public static let held = Self(rawValue: "held")
    /// It cannot serve the release.
    public static let failed = Self(rawValue: "failed")
}
