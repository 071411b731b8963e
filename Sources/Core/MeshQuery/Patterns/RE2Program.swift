// SPDX-License-Identifier: Apache-2.0

internal import CRE2

/// An expression in RE2's syntax, compiled with a memory limit.
final class RE2Program: Sendable {
    /// Which ends of a range a match must touch.
    enum Anchor { case none, start, both }

    /// The limits to try, smallest first, because RE2 fills any spare memory with caches.
    private static let memoryLimits = [128 << 10, 512 << 10, 2 << 20]

    /// The most bytes that the program and its caches use.
    let memory: Int
    private let program: cre2_program

    init(_ source: String) throws(QueryError) {
        var program = cre2_program()
        var status = cre2_too_large
        let memory = Self.memoryLimits.first { limit in
            status = cre2_compile(source, Int64(limit), &program)
            return status != cre2_too_large
        }
        guard let memory else { throw QueryError("too complex; use smaller repeat counts") }
        switch status {
        case cre2_ok: break
        case cre2_bad_repeat: throw QueryError("repeat counts multiply to more than 1000")
        case cre2_bad_class: throw QueryError("a Unicode property is unknown or not supported")
        default: throw QueryError("not a supported regular expression")
        }
        self.memory = memory
        self.program = program
    }

    deinit { cre2_free(program) }

    func matches(_ utf8: [UInt8], in range: Range<Int>, anchor: Anchor) -> Bool {
        let mode =
            switch anchor {
            case .none: cre2_unanchored
            case .start: cre2_anchor_start
            case .both: cre2_anchor_both
            }
        return cre2_match(program, utf8, utf8.count, range.lowerBound, range.upperBound, mode)
    }
}
