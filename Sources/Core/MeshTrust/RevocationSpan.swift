// SPDX-License-Identifier: Apache-2.0

package import MeshCore

extension Revocation {
    /// Identifies one log of the revoked node.
    package struct Log: Hashable, Comparable, Sendable {
        package let scope: Scope
        package let life: Life

        package init(scope: Scope, life: Life) {
            self.scope = scope
            self.life = life
        }

        package static func < (lhs: Log, rhs: Log) -> Bool {
            (lhs.scope, lhs.life) < (rhs.scope, rhs.life)
        }
    }

    /// The range of logs that a revocation covers.
    ///
    /// A server that was rebooted daily for years has more logs than fit into one revocation. Its
    /// sorted logs are then split among several, each of which is valid on its own.
    package struct Span: Hashable, Sendable {
        /// The exclusive lower bound; nil if there is none.
        package let after: Log?
        /// The inclusive upper bound; nil if there is none.
        package let through: Log?

        package init(after: Log? = nil, through: Log? = nil) {
            self.after = after
            self.through = through
        }

        package static let all = Span()

        package func contains(_ log: Log) -> Bool {
            after.map { $0 < log } ?? true && through.map { log <= $0 } ?? true
        }
    }

    /// The contents of one of several revocations that together cover all logs of a node.
    package struct Share: Sendable {
        package let span: Span
        package let cuts: [Cut]
    }

    /// Splits cutoffs among as many revocations as needed, and at least one.
    ///
    /// - Parameter countMax: the maximum number of cutoffs per revocation.
    package static func shares(
        of cuts: [Cut], reason: String, most: Int = cutsMax
    ) -> [Share] {
        var shares: [Share] = []
        var left = cuts.sorted()[...]
        var after: Log?
        repeat {
            var count = min(left.count, most)
            while count > 1, !fits(reason: reason, cuts: Array(left.prefix(count))) {
                count -= (count + 7) / 8
            }
            let taken = Array(left.prefix(count))
            left = left.dropFirst(count)
            let through = left.isEmpty ? nil : taken.last?.log
            shares.append(Share(span: Span(after: after, through: through), cuts: taken))
            after = through
        } while !left.isEmpty
        return shares
    }
}

extension Revocation.Span {
    private static let (hasAfter, hasThrough): (UInt8, UInt8) = (1, 2)

    func encode(to writer: inout WireWriter) {
        writer.u8((after == nil ? 0 : Self.hasAfter) | (through == nil ? 0 : Self.hasThrough))
        for log in [after, through].compactMap(\.self) {
            writer.scope(log.scope)
            writer.u64(log.life.value)
        }
    }

    init(from reader: inout WireReader) throws(WireError) {
        let ends = try reader.u8()
        guard (1...3).contains(ends) else { throw .invalid("span") }
        func log() throws(WireError) -> Revocation.Log {
            Revocation.Log(scope: try reader.scope(), life: Life(try reader.u64()))
        }
        after = ends & Self.hasAfter == 0 ? nil : try log()
        through = ends & Self.hasThrough == 0 ? nil : try log()
        if let after, let through, through <= after { throw .unordered("span") }
    }
}
