// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides which seeds (the centre's addresses) a server dials while an operator changes them.
///
/// New seeds are dialled beside the previous ones, and replace them only after one has led to the
/// centre. So a mistyped address disconnects nobody, and a move can be announced in advance.
package struct SeedSelection: Equatable, Sendable {
    /// From the server's own settings. No change removes them.
    private let configured: Set<Address>
    /// The last list that worked. Initially it is the list in the server's enrolment ticket.
    package private(set) var proven: Set<Address>
    /// The fleet's latest list, until one of its addresses works.
    package private(set) var candidates: Set<Address> = []
    /// Whether this is the only central server, so that the fleet's seeds lead to no other.
    package var isOnlyCentre = false

    package init(configured: [Address], proven: [Address]) {
        self.configured = Set(configured)
        self.proven = Set(proven)
    }

    package var active: Set<Address> {
        isOnlyCentre ? configured : configured.union(proven).union(candidates)
    }

    /// The fleet has new seeds. They replace any earlier candidates that never worked.
    package mutating func announce(_ seeds: [Address]) {
        candidates = Set(seeds) == proven ? [] : Set(seeds)
    }

    /// A dial reached a central server.
    ///
    /// - Returns: whether the candidates have now replaced the previous seeds.
    package mutating func reachedCentre(at address: Address) -> Bool {
        guard candidates.contains(address) else { return false }
        (proven, candidates) = (candidates, [])
        return true
    }
}
