// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshReplication
internal import MeshRules

/// Parses and checks the `ttl` of a write.
package enum TimeToLive {
    private static let rule: String = "a whole number of s, m, h or d, from 1s to 3650d"

    /// Reads text such as `90s`.
    package static func parse(_ text: String) throws(MeshError) -> Duration {
        guard let period = RetentionPeriod(text), Lifetime.validSeconds.contains(period.seconds)
        else { throw MeshError(.badTTL, "ttl must be \(rule), not '\(text.prefix(40))'") }
        return period.duration
    }

    static func seconds(of write: MeshWrite) throws(MeshError) -> UInt32? {
        guard let ttl = write.ttl else { return nil }
        switch write.operation {
        case .put, .patch: break
        default: throw MeshError(.badTTL, "only a put or a patch takes a ttl")
        }
        guard ttl >= .seconds(1), ttl <= .seconds(Lifetime.validSeconds.upperBound),
            ttl.components.attoseconds == 0
        else { throw MeshError(.badTTL, "ttl must be whole seconds, from 1 second to 3650 days") }
        return UInt32(ttl.components.seconds)
    }

    /// Refuses a namespace in which sites could not write the tombstone.
    static func requireSupport(in namespace: String, policy: NamespacePolicy) throws(MeshError) {
        guard policy.merge.supportsExpiry else {
            throw MeshError(
                .wrongMerge,
                """
                \(namespace) is a \(policy.merge.name) namespace, whose keys cannot have a ttl; \
                use a register or fields namespace
                """)
        }
        if policy.writers == .central || (policy.writers == .site && policy.audience == .all) {
            throw MeshError(
                .badTTL,
                """
                only the centre may write to \(namespace), so an offline site could not expire the \
                key; put the end time into the value, or use a namespace that sites may write
                """)
        }
    }
}
