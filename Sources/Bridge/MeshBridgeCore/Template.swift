// SPDX-License-Identifier: Apache-2.0

/// Text with variables in braces, such as `orders.{site}`.
package struct Template<Variable: LosslessStringConvertible & Equatable & Sendable>: Sendable {
    private enum Part: Sendable {
        case literal(String)
        case variable(Variable)
    }

    private var parts: [Part] = []

    package init(_ text: String) throws(BridgeError) {
        var rest = text.unicodeScalars[...]
        while !rest.isEmpty {
            let literal = rest.prefix { $0 != "{" && $0 != "}" }
            if !literal.isEmpty { parts.append(.literal(String(literal))) }
            rest = rest[literal.endIndex...]
            guard let brace = rest.popFirst() else { break }
            guard brace == "{", let end = rest.firstIndex(of: "}") else {
                throw BridgeError("'\(text)' has an unmatched brace")
            }
            let name = String(rest[..<end])
            guard let variable = Variable(name) else {
                throw BridgeError("'\(text)' has the unknown variable {\(name)}")
            }
            parts.append(.variable(variable))
            rest = rest[end...].dropFirst()
        }
    }

    package var variables: [Variable] {
        parts.compactMap { if case .variable(let variable) = $0 { variable } else { nil } }
    }

    /// The variables that touch another one, without any text between them.
    var undelimitedVariables: [Variable] {
        zip(parts, parts.dropFirst()).flatMap { part, next -> [Variable] in
            guard case .variable(let first) = part, case .variable(let second) = next else {
                return []
            }
            return [first, second]
        }
    }

    /// The first byte of each text between two variables.
    var separators: [UInt8] {
        parts.dropFirst().dropLast().compactMap {
            if case .literal(let text) = $0 { text.utf8.first } else { nil }
        }
    }

    package var constant: String? { variables.isEmpty ? prefix : nil }

    /// The text before the first variable.
    package var prefix: String {
        if case .literal(let text) = parts.first { text } else { "" }
    }

    /// Whether the two templates may produce the same text, judging by their prefixes.
    func overlaps(_ other: Self) -> Bool {
        if let constant, let otherConstant = other.constant { return constant == otherConstant }
        return prefix.hasPrefix(other.prefix) || other.prefix.hasPrefix(prefix)
    }

    /// Substitutes each variable once. A value is never searched for further variables.
    package func render<Failure>(
        _ value: (Variable) throws(Failure) -> String
    ) throws(Failure) -> String {
        var text = ""
        for part in parts {
            switch part {
            case .literal(let literal): text += literal
            case .variable(let variable): text += try value(variable)
            }
        }
        return text
    }
}
