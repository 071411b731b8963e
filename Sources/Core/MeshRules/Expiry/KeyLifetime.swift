// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshReplication

/// The combined times to live of a key. A key expires only if all its live values have one.
///
/// A key has several live values after concurrent writes, or if it is a JSON object with one record
/// per field. `record.part` is then the field's name, and is empty in a record for the whole key.
package struct KeyLifetime: Sendable {
    private let lifetimes: Set<Lifetime>
    /// The lifetime that ends last on its writer's clock.
    package let last: Lifetime
    /// A record with that lifetime. Its author writes the tombstone, and others only step in later.
    package let dot: Dot

    /// Returns nil if the key has no value or is permanent.
    package init?(_ versions: [StoredVersion]) {
        guard versions.contains(where: { $0.record.lifetime != nil }) else { return nil }
        let puts: [StoredVersion] = versions.filter { $0.record.kind == .put }
        let hasFields: Bool = puts.contains { !$0.record.part.isEmpty }
        var candidates: [(Lifetime, Dot)] = []
        for version in puts {
            // Renewing an object rewrites only its fields. The record that created the object keeps
            // an outdated lifetime, so ignore it.
            if hasFields, version.merge == .fields, version.record.part.isEmpty { continue }
            guard version.merge.supportsExpiry, let lifetime = version.record.lifetime else {
                return nil
            }
            candidates.append((lifetime, version.dot))
        }
        guard let latest = candidates.max(by: { $0 < $1 }) else { return nil }
        lifetimes = Set(candidates.map { $0.0 })
        (last, dot) = latest
    }

    var milliseconds: UInt64 { UInt64(lifetimes.map(\.seconds).max() ?? last.seconds) * 1000 }

    /// A hash of the encoded lifetimes. A renewal changes it, and so restarts the key's timer. A
    /// record that is written again with its old lifetime does not.
    var id: [UInt8] {
        let bytes: [UInt8] = lifetimes.sorted().flatMap { $0.field.bytes }
        return Array(Blake2b.hash(bytes).array.prefix(8))
    }
}

extension [StoredVersion] {
    /// The versions that readers see. An expiry is the tombstone written when a lifetime ends. A
    /// concurrent value or deletion hides it, and of several expiries only one is shown.
    var withoutOverruledExpiries: [StoredVersion] {
        let expiries: [StoredVersion] = filter(\.record.isExpiry)
        guard let first = expiries.min(by: { $0.precedes($1) }) else { return self }
        let others: [StoredVersion] = filter { !$0.record.isExpiry }
        return others.contains { $0.record.kind == .put || $0.record.part.isEmpty }
            ? others : [first]
    }
}
