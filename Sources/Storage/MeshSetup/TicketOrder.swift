// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshCrypto
package import MeshTrust

/// The name, role and seeds of a server that needs an enrolment ticket.
package struct TicketOrder {
    package let site: String
    package let node: String
    package var isCentral: Bool
    package var groups: [String]
    package var seeds: [String]
    package var needsApproval: Bool
    /// Limits a central server to a range of sites.
    package var partition: (range: SiteRange, role: ShardRole)?

    /// Creates an order without validating it; see `problem`.
    package init(
        site: String, node: String, isCentral: Bool = false, groups: [String] = [],
        seeds: [String] = [], needsApproval: Bool = false
    ) {
        (self.site, self.node, self.isCentral) = (site, node, isCentral)
        (self.groups, self.seeds, self.needsApproval) = (groups, seeds, needsApproval)
    }

    /// Why the order is invalid; nil if it is valid.
    package var problem: String? {
        for name in [site, node] + groups where !Name.isValid(name) {
            return
                "'\(name)' is not a valid name: use up to 63 ASCII letters, digits, '.', '_' and '-'"
        }
        guard groups.count <= Ticket.groupsMax, seeds.count <= TicketFile.seedsMax else {
            return
                "a ticket can have at most \(Ticket.groupsMax) groups and \(TicketFile.seedsMax) seeds"
        }
        if let address = seeds.first(where: { Address($0) == nil }) {
            return "'\(address)' is not HOST:PORT"
        }
        return nil
    }

    /// Signs the ticket, dated in milliseconds since 1970.
    package func issue(
        at time: UInt64, root: RootDocument, enrol: SigningKey, secrets: MeshSecrets
    ) throws -> TicketFile {
        let key = SigningKey(seed: try InitialKeys.randomSeed())
        let central = partition.map {
            Grant.partition($0.range, site: site, centre: $0.role.centre)
        }
        let ticket = Ticket(
            key: key.publicKey.id,
            serial: Ticket.serial(milliseconds: time, random: Sodium.random(10)),
            site: site, node: node, isCentral: isCentral, groups: Array(Set(groups)),
            grants: isCentral ? central ?? Grant.central : Grant.edge(site: site, groups: groups),
            needsApproval: needsApproval, shard: partition?.role)
        guard ticket.fits else {
            throw SetupError(
                "\(site)/\(node): the site, server and group names are too long in total; shorten them"
            )
        }
        return TicketFile(
            root: root, enrol: enrol, secrets: secrets, ticketSeed: key.seed, ticket: ticket,
            seeds: seeds)
    }
}
