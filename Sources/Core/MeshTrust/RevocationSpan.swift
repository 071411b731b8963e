// SPDX-License-Identifier: Apache-2.0

package import MeshCore

extension Revocation {
    /// A log of the node.
    package struct Log: Hashable, Comparable, Sendable {
        /// Its scope.
        package let scope: Scope
        /// Which life of the node.
        package let life: Life

        /// Names a log.
        package init(scope: Scope, life: Life) {
            self.scope = scope
            self.life = life
        }

        /// Orders by scope, then life.
        package static func < (lhs: Log, rhs: Log) -> Bool {
            (lhs.scope, lhs.life) < (rhs.scope, rhs.life)
        }
    }

    /// The logs of which a revocation speaks.
    ///
    /// A server that was switched on daily for years has more logs than one revocation can name. So
    /// several share them out, in the order of logs, and each counts without the others.
    package struct Span: Hashable, Sendable {
        /// The log after which it begins; nil if it begins with the first.
        package let after: Log?
        /// Its last log; nil if it has all that follow.
        package let through: Log?

        /// Names a span.
        package init(after: Log? = nil, through: Log? = nil) {
            self.after = after
            self.through = through
        }

        /// All logs.
        package static let all = Span()

        /// Whether a log is in it.
        package func contains(_ log: Log) -> Bool {
            after.map { $0 < log } ?? true && through.map { log <= $0 } ?? true
        }
    }

    /// What one of several revocations says that together are about all logs of a node.
    package struct Share: Sendable {
        /// The logs of which it speaks.
        package let span: Span
        /// What stands of them.
        package let cuts: [Cut]
    }

    /// Shares cuts out among as many revocations as it takes, one at least.
    ///
    /// - Parameter most: cuts of one.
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
