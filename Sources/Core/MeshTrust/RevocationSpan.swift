// SPDX-License-Identifier: Apache-2.0

package import MeshCore

extension Revocation {
    /// Identifies one log of the revoked node.
    package struct Log: Hashable, Comparable, Sendable {
        package let scope: Scope
        package let generation: WriterGeneration

        package init(scope: Scope, generation: WriterGeneration) {
            self.scope = scope
            self.generation = generation
        }

        package static func < (lhs: Log, rhs: Log) -> Bool {
            (lhs.scope, lhs.generation) < (rhs.scope, rhs.generation)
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
    package struct Part: Sendable {
        package let span: Span
        package let cutoffs: [Cutoff]
    }

    /// Splits cutoffs (the last valid position of each log) among one or more revocations.
    ///
    /// - Parameter countMax: the maximum number of cutoffs per revocation.
    package static func parts(
        of cutoffs: [Cutoff], reason: String, countMax: Int = cutoffsMax
    ) -> [Part] {
        var parts: [Part] = []
        var remaining = cutoffs.sorted()[...]
        var after: Log?
        repeat {
            var count = min(remaining.count, countMax)
            while count > 1, !fits(reason: reason, cutoffs: Array(remaining.prefix(count))) {
                count -= (count + 7) / 8
            }
            let taken = Array(remaining.prefix(count))
            remaining = remaining.dropFirst(count)
            let through = remaining.isEmpty ? nil : taken.last?.log
            parts.append(Part(span: Span(after: after, through: through), cutoffs: taken))
            after = through
        } while !remaining.isEmpty
        return parts
    }
}

extension Revocation.Span {
    private static let (hasAfter, hasThrough): (UInt8, UInt8) = (1, 2)

    func encode(to writer: inout WireWriter) {
        writer.u8((after == nil ? 0 : Self.hasAfter) | (through == nil ? 0 : Self.hasThrough))
        for log in [after, through].compactMap(\.self) {
            writer.scope(log.scope)
            writer.u64(log.generation.value)
        }
    }

    init(from reader: inout WireReader) throws(WireError) {
        let ends = try reader.u8()
        guard (1...3).contains(ends) else { throw .invalid("span") }
        func log() throws(WireError) -> Revocation.Log {
            Revocation.Log(
                scope: try reader.scope(), generation: WriterGeneration(try reader.u64()))
        }
        after = ends & Self.hasAfter == 0 ? nil : try log()
        through = ends & Self.hasThrough == 0 ? nil : try log()
        if let after, let through, through <= after { throw .unordered("span") }
    }
}
