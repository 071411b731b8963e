// SPDX-License-Identifier: Apache-2.0

public import MeshCore

/// Lets tests write addresses as string literals.
extension Address: ExpressibleByStringInterpolation {
    /// Traps if the text is not a valid address.
    public init(stringLiteral text: String) {
        guard let address = Address(text) else { preconditionFailure("'\(text)' is invalid") }
        self = address
    }
}
