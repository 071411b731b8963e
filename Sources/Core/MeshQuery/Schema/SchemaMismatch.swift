// SPDX-License-Identifier: Apache-2.0

/// Where and why a value fails a subschema. The text is built on demand, because most mismatches
/// come from trying alternatives, such as those of `anyOf`, and are never shown.
struct SchemaMismatch {
    enum Step {
        case member(SchemaValue.Text)
        case element(Int)
    }

    private enum Reason {
        case type(found: SchemaValue.Kind, allowed: Set<SchemaValue.Kind>)
        case choice(found: SchemaValue, allowed: [SchemaValue])
        case other(() -> String)
    }

    private static let choicesShown = 20

    /// From the failing value outwards.
    private var path: [Step] = []
    private var reason: Reason

    init(_ text: @autoclosure @escaping () -> String) { reason = .other(text) }

    init(type found: SchemaValue.Kind, allowed: Set<SchemaValue.Kind>) {
        reason = .type(found: found, allowed: allowed)
    }

    init(choice found: SchemaValue, allowed: [SchemaValue]) {
        reason = .choice(found: found, allowed: allowed)
    }

    /// The same mismatch, seen from the enclosing array or object.
    func inside(_ step: Step) -> SchemaMismatch {
        var outer = self
        outer.path.append(step)
        return outer
    }

    /// Given the mismatches of two alternatives, returns the one that is more useful to report.
    func closer(_ other: SchemaMismatch) -> SchemaMismatch {
        if path.isEmpty, other.path.isEmpty, case .type(let found, let allowed) = reason,
            case .type(_, let more) = other.reason
        {
            return SchemaMismatch(type: found, allowed: allowed.union(more))
        }
        return other.rank > rank ? other : self
    }

    /// Deeper mismatches rank higher, and so are reported. At equal depth, a wrong outermost type
    /// or a wrong constant ranks lower: it suggests that another alternative was meant.
    private var rank: (Int, Int) {
        switch reason {
        case .type where path.isEmpty: (0, 0)
        case .choice(_, let allowed) where allowed.count == 1: (path.count, 1)
        default: (path.count, 2)
        }
    }

    var description: String {
        var location = ""
        for step in path.reversed() {
            switch step {
            case .member(let name):
                location += (location.isEmpty ? "" : ".") + String(decoding: name, as: UTF8.self)
            case .element(let index):
                location += (location.isEmpty ? "the value" : "") + "[\(index)]"
            }
        }
        return "\(path.isEmpty ? "the value" : location) \(predicate)"
    }

    /// The reason without its subject, such as "is missing".
    var predicate: String {
        switch reason {
        case .type(let found, let allowed):
            let article = found == .array || found == .object ? "an " : ""
            let names = allowed.map(\.rawValue).sorted().joined(separator: " or ")
            return "is \(article)\(found.rawValue), not \(names)"
        case .choice(let found, let allowed):
            if allowed.isEmpty || allowed.contains(where: \.isContainer) {
                return "is not one of the allowed values"
            }
            let shown = allowed.prefix(Self.choicesShown).map(\.summary).joined(separator: ", ")
            let more = allowed.count > Self.choicesShown ? ", …" : ""
            return "is \(found.summary), not one of \(shown)\(more)"
        case .other(let text): return text()
        }
    }
}
