// SPDX-License-Identifier: Apache-2.0

/// Every site of the mesh, those with trouble first.
public struct SitesView: Codable, Sendable, SpelledAsSent {
    /// `meshAPIVersion`.
    public var v = meshAPIVersion
    /// The node that says so.
    public var node: String
    /// The sites.
    public var sites: [SiteView]
    /// The sites that are left out because their partition is unavailable; nil if none is.
    public var missing: [MissingRange]?

    /// Fills in the list.
    public init(node: String, sites: [SiteView]) {
        self.node = node
        self.sites = sites
    }
}

/// How one site is.
public struct SiteView: Codable, Sendable {
    /// Its name.
    public var site: String
    /// `dark`, `partly`, `troubled`, `behind`, `unknown` or `well`: the worst that is so.
    public var state: StableWord<SiteView>
    /// Seconds since it is dark, or partly.
    public var stateSeconds: Double?
    /// How many servers it has.
    public var servers: Int
    /// How many of them are there.
    public var alive: Int
    /// Records that one of its servers lacks, at most; nil where one has not said.
    public var behind: UInt64?
    /// How many seconds ago that was so.
    public var behindSeconds: Double?
    /// Its records that, by its last reports, the centre has not confirmed; nil if not known.
    public var unsent: UInt64?
    /// Seconds that the oldest of them has waited; nil if there is none.
    public var unsentSeconds: Double?
    /// The programs' versions, each once.
    public var versions: [String]
    /// What is wrong, server by server; that all of a dark site are silent is said of the first.
    public var trouble: [Trouble]

    enum CodingKeys: String, CodingKey {
        case site, state, servers, alive, behind, versions, trouble, unsent
        case unsentSeconds = "unsent_seconds"
        case stateSeconds = "state_seconds"
        case behindSeconds = "behind_seconds"
    }

    /// What is wrong with a server.
    public struct Trouble: Codable, Sendable {
        /// The server.
        public var node: String
        /// A stable word: `away`, `suspect`, `behind`, `silent`, or one of the article
        /// `ServerReports`.
        public var code: String
        /// What that is here.
        public var detail: String
        /// The same as structured data; nil from a server that predates it.
        public var issue: IssueView?

        /// Fills in a line.
        public init(node: String, code: String, detail: String) {
            self.node = node
            self.code = code
            self.detail = detail
        }
    }

    /// Fills in a site.
    public init(
        site: String, state: StableWord<SiteView>, stateSeconds: Double?, servers: Int, alive: Int,
        behind: UInt64?, behindSeconds: Double?, versions: [String], trouble: [Trouble]
    ) {
        self.site = site
        self.state = state
        self.stateSeconds = stateSeconds
        self.servers = servers
        self.alive = alive
        self.behind = behind
        self.behindSeconds = behindSeconds
        self.versions = versions
        self.trouble = trouble
    }
}
