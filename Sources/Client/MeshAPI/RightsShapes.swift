// SPDX-License-Identifier: Apache-2.0

/// Who may subtract how much of a bounded counter, as one server knows it.
public struct CounterRightsView: Codable, Hashable, Sendable {
    /// A server with *rights*: an amount that only this server may subtract from the counter.
    public struct Holder: Codable, Hashable, Sendable {
        /// `SITE/NAME`, or the start of the node ID of an unknown server.
        public let server: String
        /// How much it may subtract.
        public let rights: Int64
        /// Whether it seems to be running; nil if the responding server does not observe it.
        public let reachable: Bool?
        /// True if these rights are set aside for the centre, and otherwise nil.
        public let setAside: Bool?

        package init(server: String, rights: Int64, reachable: Bool?, setAside: Bool? = nil) {
            self.setAside = setAside
            (self.server, self.rights, self.reachable) = (server, rights, reachable)
        }
    }

    /// The counter's value.
    public let value: Int64
    /// Sorted by rights, largest first. Those that are set aside come last.
    public let holders: [Holder]

    package init(value: Int64, holders: [Holder]) { (self.value, self.holders) = (value, holders) }
}

/// The servers of a site, and their rights (the amounts that each may subtract from bounded
/// counters). Rights are *stranded* while the server that holds them is unreachable.
public struct SiteRightsView: Codable, Hashable, Sendable {
    /// A member of the site.
    public struct Server: Codable, Hashable, Sendable {
        /// `SITE/NAME`.
        public let server: String
        /// Whether it seems to be running.
        public let reachable: Bool
        /// Whether an operator has released its rights.
        public let released: Bool
        /// If it is unreachable, the number of counters to which it holds rights; otherwise 0.
        public let stranded: Int
        /// The server to which it handed its rights when it stopped, until it has them back.
        public let holder: String?

        package init(
            server: String, reachable: Bool, released: Bool, stranded: Int, holder: String?
        ) {
            self.holder = holder
            (self.server, self.reachable) = (server, reachable)
            (self.released, self.stranded) = (released, stranded)
        }
    }

    /// The site's servers, ordered by enrolment ticket, oldest first.
    public let servers: [Server]
    /// The server that takes over the rights that an operator releases.
    public let heir: String?
    /// False if there are too many counters to examine, so that `stranded` is a lower bound.
    public let complete: Bool
    /// The responding server's name, while it uses no rights because it may lack some subtractions.
    public let catchingUp: String?

    package init(servers: [Server], heir: String?, complete: Bool, catchingUp: String?) {
        self.catchingUp = catchingUp
        (self.servers, self.heir, self.complete) = (servers, heir, complete)
    }
}
