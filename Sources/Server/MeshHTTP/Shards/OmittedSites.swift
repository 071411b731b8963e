// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust

/// The sites that a partial response leaves out, because the shards of the centre that
/// own them were unavailable or were not asked.
struct OmittedSites: Sendable {
    let missing: [MissingRange]
    let reason: String

    init?(unavailable missing: [MissingRange]) {
        guard !missing.isEmpty else { return nil }
        (self.missing, reason) = (missing, missing.map(\.message).joined(separator: "; "))
    }

    /// Describes the sites of all shards but this server's.
    init(othersThan shards: ShardService) {
        let (map, home): (ShardMap, String) = (shards.map, shards.localShard)
        missing = map.ownedRanges.filter { $0.owner != home }.map { owned in
            guard let owner = owned.owner else { return MissingRange(owned, nil) }
            return MissingRange(
                range: owned.range.description, partition: owner,
                reason: "it was not asked; select it with the header Mesh-Partition")
        }
        let others: [String] = missing.map { "\($0.partition ?? "no shard") (\($0.range))" }
        reason =
            "it covers only the sites of shard \(home), not those of \(others.joined(separator: ", "))"
    }

    /// The value of the header `Mesh-Partial`.
    var ranges: String { missing.map(\.range).joined(separator: ", ") }
}

extension Response {
    /// Says in the headers, and in the body if that is a JSON object, which sites are left out.
    mutating func markPartial(_ omittedSites: OmittedSites) throws {
        headers[FieldName("Mesh-Partial")] = omittedSites.ranges
        addWarning("this response is partial: \(omittedSites.reason)")
        try addMember("missing", omittedSites.missing)
    }
}
