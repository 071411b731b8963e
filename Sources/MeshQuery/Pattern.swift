// SPDX-License-Identifier: Apache-2.0

/// A regular expression whose search takes no longer than its length times that of the text.
///
/// Whoever asks a server is not trusted, and the engines of others go back and forth for ever on
/// some expressions. Of their syntax this has what needs no way back: characters, `.`, classes,
/// `\d`, `\w`, `\s`, `^`, `$`, and behind one of them `*`, `+`, `?` or `{2,5}`. Groups and
/// alternatives are refused: `$or` joins two expressions.
///
/// Source: Thompson, "Regular Expression Search Algorithm", CACM 1968.
package struct Pattern: Hashable, Sendable {
    /// Longest expression, in bytes.
    package static let byteCountMax = 256
    /// Longest text in which somebody who is not trusted has one looked for, in characters.
    package static let textLengthMax = 4096
    /// Most that is looked at for one character: ranges, each as often as it may come.
    private static let weightMax = 256

    /// What one character may be.
    private struct Characters: Hashable, Sendable {
        var ranges: [ClosedRange<UInt32>]
        var isInverted = false

        static let any = Characters(ranges: [], isInverted: true)

        func has(_ scalar: UInt32) -> Bool {
            ranges.contains { $0.contains(scalar) } != isInverted
        }
    }

    private struct Step: Hashable, Sendable {
        let characters: Characters
        /// Whether it may be left out, and whether it may come again and again.
        let isOptional: Bool
        let repeats: Bool
    }

    /// The expression as it was written.
    package let text: String
    private var steps: [Step] = []
    private var isAtStart = false
    private var isAtEnd = false

    /// Reads an expression.
    package init(_ text: String) throws(QueryRefusal) {
        guard text.utf8.count <= Self.byteCountMax else {
            throw QueryRefusal("a regular expression can have at most \(Self.byteCountMax) bytes")
        }
        self.text = text
        var (rest, weight) = (text.unicodeScalars[...], 0)
        if rest.first == "^" {
            isAtStart = true
            rest.removeFirst()
        }
        while let first = rest.popFirst() {
            if first == "$", rest.isEmpty {
                isAtEnd = true
                return
            }
            let characters = try characters(first, &rest)
            let (least, most) = try count(&rest)
            let all = max(least, most ?? (least + 1))
            weight += all * max(characters.ranges.count, 1)
            guard weight <= Self.weightMax else {
                throw QueryRefusal(
                    "'\(text)' is too complex; use smaller repeat counts or fewer ranges")
            }
            for number in 1...max(all, 1) where number <= all {
                steps.append(
                    Step(
                        characters: characters, isOptional: number > least,
                        repeats: most == nil && number == all))
            }
        }
    }

    private func characters(
        _ first: Unicode.Scalar, _ rest: inout Substring.UnicodeScalarView
    ) throws(QueryRefusal) -> Characters {
        switch first {
        case ".": return .any
        case "\\": return try escaped(&rest)
        case "[": return try characterClass(&rest)
        case "(", ")", "|":
            throw QueryRefusal("'\(text)': groups and alternation are not supported")
        case "*", "+", "?", "{", "}", "]", "^", "$":
            throw QueryRefusal("'\(text)': '\(first)' must be escaped with '\\' here")
        default: return Characters(ranges: [first.value...first.value])
        }
    }

    private func escaped(
        _ rest: inout Substring.UnicodeScalarView
    ) throws(QueryRefusal) -> Characters {
        func range(_ one: Unicode.Scalar, _ other: Unicode.Scalar) -> ClosedRange<UInt32> {
            one.value...other.value
        }
        guard let next = rest.popFirst() else { throw QueryRefusal("'\(text)' ends with '\\'") }
        let digits = [range("0", "9")]
        let letters = digits + [range("a", "z"), range("A", "Z"), range("_", "_")]
        let spaces = [range("\t", "\r"), range(" ", " ")]
        switch next {
        case "d": return Characters(ranges: digits)
        case "D": return Characters(ranges: digits, isInverted: true)
        case "w": return Characters(ranges: letters)
        case "W": return Characters(ranges: letters, isInverted: true)
        case "s": return Characters(ranges: spaces)
        case "S": return Characters(ranges: spaces, isInverted: true)
        case "n": return Characters(ranges: [range("\n", "\n")])
        case "t": return Characters(ranges: [range("\t", "\t")])
        case "a"..."z", "A"..."Z", "0"..."9":
            throw QueryRefusal("'\(text)': the escape '\\\(next)' is not supported")
        default: return Characters(ranges: [next.value...next.value])
        }
    }

    private func characterClass(
        _ rest: inout Substring.UnicodeScalarView
    ) throws(QueryRefusal) -> Characters {
        var all = Characters(ranges: [])
        if rest.first == "^" {
            all.isInverted = true
            rest.removeFirst()
        }
        while let first = rest.popFirst() {
            if first == "]", !all.ranges.isEmpty { return all }
            if first == "\\" {
                let some = try escaped(&rest)
                guard !some.isInverted else {
                    throw QueryRefusal(
                        "'\(text)': a negated class is not supported inside brackets")
                }
                all.ranges += some.ranges
                continue
            }
            var last = first
            if rest.first == "-", let end = rest.dropFirst().first, end != "]" {
                rest.removeFirst(2)
                last = end == "\\" ? try escapedEnd(&rest) : end
            }
            guard first <= last else {
                throw QueryRefusal("'\(text)': a character range is out of order")
            }
            all.ranges.append(first.value...last.value)
        }
        throw QueryRefusal("'\(text)': missing ']'")
    }

    /// The end of a range that stands behind `\\`.
    private func escapedEnd(
        _ rest: inout Substring.UnicodeScalarView
    ) throws(QueryRefusal) -> Unicode.Scalar {
        let some = try escaped(&rest)
        guard !some.isInverted, some.ranges.count == 1, let range = some.ranges.first,
            range.count == 1, let end = Unicode.Scalar(range.lowerBound)
        else { throw QueryRefusal("'\(text)': a range must end with a single character") }
        return end
    }

    /// How often what stands before comes: at least, and at most; nil for any number.
    private func count(
        _ rest: inout Substring.UnicodeScalarView
    ) throws(QueryRefusal) -> (least: Int, most: Int?) {
        switch rest.first {
        case "*":
            rest.removeFirst()
            return (0, nil)
        case "+":
            rest.removeFirst()
            return (1, nil)
        case "?":
            rest.removeFirst()
            return (0, 1)
        case "{": break
        default: return (1, 1)
        }
        let inside = String(rest.dropFirst().prefix { $0 != "}" })
        rest = rest.dropFirst(inside.unicodeScalars.count + 2)
        let ends = inside.split(separator: ",", omittingEmptySubsequences: false).map { Int($0) }
        guard let least = ends[0], (0...Self.weightMax).contains(least), ends.count <= 2 else {
            throw QueryRefusal("'\(text)': '{\(inside)}' is not like {2} or {2,5}")
        }
        if ends.count == 1 { return (least, least) }
        if inside.hasSuffix(",") { return (least, nil) }
        guard let most = ends[1], most >= max(least, 1), most <= Self.weightMax else {
            throw QueryRefusal("'\(text)': '{\(inside)}' is not like {2} or {2,5}")
        }
        return (least, most)
    }

    /// Whether it is found in a text.
    package func isFound(in text: some StringProtocol) -> Bool {
        // Before which step each way stands that has come so far.
        let none = [Bool](repeating: false, count: steps.count + 1)
        var (ways, next) = (none, none)
        enter(0, &ways)
        if ways[steps.count], !isAtEnd { return true }
        for scalar in text.unicodeScalars {
            next = none
            for (place, step) in steps.enumerated()
            where ways[place] && step.characters.has(scalar.value) {
                enter(step.repeats ? place : place + 1, &next)
                if step.repeats { enter(place + 1, &next) }
            }
            if !isAtStart { enter(0, &next) }
            if next[steps.count], !isAtEnd { return true }
            swap(&ways, &next)
        }
        return ways[steps.count]
    }

    /// Stands before a step, and before those that follow it where it may be left out.
    private func enter(_ place: Int, _ ways: inout [Bool]) {
        var place = place
        while !ways[place] {
            ways[place] = true
            guard place < steps.count, steps[place].isOptional else { return }
            place += 1
        }
    }
}
