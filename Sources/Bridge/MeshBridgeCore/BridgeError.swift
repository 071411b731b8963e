// SPDX-License-Identifier: Apache-2.0

/// A failure with a message for the operator.
package struct BridgeError: Error, Equatable, CustomStringConvertible {
    package let description: String
    /// Whether the target could not be reached at all, so that no event can be the cause.
    package let isOutage: Bool

    package init(_ description: String, isOutage: Bool = false) {
        (self.description, self.isOutage) = (description, isOutage)
    }
}
