// SPDX-License-Identifier: Apache-2.0

/// The revocation of a server.
public struct RevocationView: Codable, Sendable {
    /// The revoked server's name, or a prefix of its node ID if its certificate is unknown here.
    public var node: String
    /// Its node ID, in hexadecimal.
    public var id: String
    /// Its site; nil if its certificate is unknown here.
    public var site: String?
    /// When the revocation was signed, in milliseconds since 1970 by the signer's clock.
    public var createdMs: UInt64
    /// The operator's explanation.
    public var reason: String
    /// The signed document, hexadecimal.
    public var document: String

    /// Creates an entry.
    public init(
        node: String, id: String, site: String?, createdMs: UInt64, reason: String,
        document: String
    ) {
        self.node = node
        self.id = id
        self.site = site
        self.createdMs = createdMs
        self.reason = reason
        self.document = document
    }
}

/// Every revocation that a node holds.
public struct RevocationsView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// The mesh ID, in hexadecimal.
    public var meshId: String
    /// One entry per document, so a server that was revoked twice appears twice.
    public var revocations: [RevocationView]
    /// In an exported file: the root document and allowlist that verify them, in hexadecimal.
    public var root: String?

    /// Creates a list.
    public init(meshId: String, revocations: [RevocationView], root: String? = nil) {
        self.meshId = meshId
        self.revocations = revocations
        self.root = root
    }
}

/// A preview of a server's revocation, based on what the responding node holds.
public struct RevocationPlanView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// The server's name.
    public var node: String
    /// Its node ID, in hexadecimal.
    public var id: String
    /// Its site.
    public var site: String
    /// Whether it is the responding node.
    public var isSelf: Bool
    /// Other servers of its site that are members.
    public var neighbours: [String]
    /// The unreachable neighbours. They may have records that the plan does not include.
    public var absent: [String]
    /// The scopes that the server may write but the responding node does not replicate. The
    /// revocation would invalidate the server's writes in these scopes.
    public var unheld: [String]
    /// Its logs.
    public var logs: [Log]

    /// One log of the server.
    public struct Log: Codable, Sendable {
        /// The log's scope.
        public var scope: String
        /// The writer generation, in hexadecimal.
        public var life: String
        /// The last sequence number that would remain valid; 0 if none would.
        public var through: UInt64
        /// The last known sequence number.
        public var known: UInt64
        /// The IDs of the lists of commits that would remain valid, in hexadecimal; empty if the
        /// responding node may lack some commits.
        public var lists: [String]

        /// Creates an entry.
        public init(scope: String, life: String, through: UInt64, known: UInt64, lists: [String]) {
            self.scope = scope
            self.life = life
            self.through = through
            self.known = known
            self.lists = lists
        }
    }

    /// Creates the plan.
    public init(
        node: String, id: String, site: String, isSelf: Bool, neighbours: [String],
        absent: [String], unheld: [String], logs: [Log]
    ) {
        self.node = node
        self.id = id
        self.site = site
        self.isSelf = isSelf
        self.neighbours = neighbours
        self.absent = absent
        self.unheld = unheld
        self.logs = logs
    }
}

/// The response to an accepted revocation.
public struct RevokedView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// Whether the submitted document was new to the responding node.
    public var isNew: Bool

    /// Creates a response.
    public init(isNew: Bool) { self.isNew = isNew }
}

/// Every certificate that a node has, for commands that check which tickets were used.
public struct AllCertificatesView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// Certificates, hexadecimal. The format is in the article `TrustDocuments`.
    public var certificates: [String]

    /// Creates a response.
    public init(certificates: [String]) { self.certificates = certificates }
}

/// The certificates of one server. A command that signs with the operator's keys must verify them
/// itself instead of trusting the response.
public struct CertificatesView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// The server's name.
    public var node: String
    /// Its node ID, in hexadecimal.
    public var id: String
    /// Its site.
    public var site: String
    /// Its certificates in hexadecimal, newest first. See the article `TrustDocuments`.
    public var certificates: [String]

    /// Creates a response.
    public init(node: String, id: String, site: String, certificates: [String]) {
        self.node = node
        self.id = id
        self.site = site
        self.certificates = certificates
    }
}

/// A host whose certificate awaits an operator's approval.
public struct EnrolmentView: Codable, Sendable {
    /// Its certificate, hexadecimal. The format is in the article `TrustDocuments`.
    public var certificate: String
    /// The address from which it connected.
    public var remote: String
    /// The time since its first connection.
    public var sinceSeconds: Double
    /// The time since its latest connection.
    public var lastHeardSeconds: Double

    /// Creates an entry.
    public init(
        certificate: String, remote: String, sinceSeconds: Double, lastHeardSeconds: Double
    ) {
        self.certificate = certificate
        self.remote = remote
        self.sinceSeconds = sinceSeconds
        self.lastHeardSeconds = lastHeardSeconds
    }
}

/// A permission for a locked server to fetch its storage key from escrow.
public struct UnlockView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// The server's name.
    public var node: String
    /// Its site.
    public var site: String
    /// Its node ID, in hexadecimal.
    public var id: String
    /// The host from which it must connect.
    public var host: String
    /// How long the permission lasts. It can be used once.
    public var holdsSeconds: Double

    /// Creates a response.
    public init(node: String, site: String, id: String, host: String, holdsSeconds: Double) {
        (self.node, self.site, self.id, self.host) = (node, site, id, host)
        self.holdsSeconds = holdsSeconds
    }
}

/// The hosts that await approval and have connected within the last ten minutes.
public struct EnrolmentsView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// In the order of their first connection.
    public var waiting: [EnrolmentView]

    /// Creates a list.
    public init(waiting: [EnrolmentView]) { self.waiting = waiting }
}

/// The response to an accepted approval.
public struct EnrolledView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// Whether the submitted document was new to the responding node.
    public var isNew: Bool

    /// Creates a response.
    public init(isNew: Bool) { self.isNew = isNew }
}

/// A node's current root document, which lists the keys that may enrol and revoke servers.
public struct RootView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// The mesh ID, in hexadecimal.
    public var meshId: String
    /// The mesh's name.
    public var name: String
    /// The version of the root document.
    public var version: UInt32
    /// When the document was signed, in milliseconds since 1970 by the signer's clock.
    public var createdMs: UInt64
    /// Whether the node also has the allowlist, which names the signatures of retired keys that
    /// stay valid. A node that lacks the allowlist receives it from its first peer.
    public var isWhole: Bool
    /// The newest epoch of the mesh's secret that the node knows.
    public var secretEpoch: UInt32
    /// The document with its allowlist, in hexadecimal. See the article `TrustDocuments`.
    public var document: String
    /// Whether the submitted document was new to the node; nil if none was submitted.
    public var isNew: Bool?
    /// True if the submitted change is stored in a database that has a standby.
    public var reachesStandby: Bool?

    /// Creates a response.
    public init(
        meshId: String, name: String, version: UInt32, createdMs: UInt64, isWhole: Bool,
        secretEpoch: UInt32, document: String, isNew: Bool?
    ) {
        self.meshId = meshId
        self.name = name
        self.version = version
        self.createdMs = createdMs
        self.isWhole = isWhole
        self.secretEpoch = secretEpoch
        self.document = document
        self.isNew = isNew
    }
}

/// The response to an accepted rotation of the mesh secret.
public struct SecretView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// The newest epoch that the node knows.
    public var epoch: UInt32
    /// Whether the submitted document was new to the responding node.
    public var isNew: Bool
    /// True if the submitted change is stored in a database that has a standby.
    public var reachesStandby: Bool?

    /// Creates a response.
    public init(epoch: UInt32, isNew: Bool) {
        self.epoch = epoch
        self.isNew = isNew
    }
}
