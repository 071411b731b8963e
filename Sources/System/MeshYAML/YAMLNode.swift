// SPDX-License-Identifier: Apache-2.0

/// A value in a YAML document, with its line. Aliases are resolved, scalars remain text, and `<<`
/// is an ordinary key.
package struct YAMLNode: Sendable {
    package typealias Entry = (key: YAMLNode, value: YAMLNode)

    package struct Scalar: Sendable {
        package enum Style: Sendable {
            case plain, quoted, block
        }

        package let string: String
        package let style: Style
        package let tag: String?
    }

    enum Content {
        case scalar(Scalar)
        case sequence([YAMLNode])
        case mapping([Entry])
    }

    let content: Content
    package let line: Int
    /// The size of all its scalars, as if every alias were written out.
    package internal(set) var byteCount: Int = 0

    package var scalar: Scalar? { if case .scalar(let value) = content { value } else { nil } }
    package var sequence: [YAMLNode]? {
        if case .sequence(let items) = content { items } else { nil }
    }
    package var mapping: [Entry]? {
        if case .mapping(let entries) = content { entries } else { nil }
    }

    package var isNull: Bool {
        guard let scalar, scalar.style == .plain else { return false }
        return ["", "~", "null", "Null", "NULL"].contains(scalar.string)
    }
}

/// Why a text was refused. The reason quotes no value, because that may be a secret.
package struct YAMLError: Error, Equatable {
    package enum Kind: Sendable {
        case encoding, syntax, duplicateKey, limit
    }

    package let kind: Kind
    package let line: Int
    package let reason: String
}
