// SPDX-License-Identifier: Apache-2.0

/// A failure with a message for the operator.
package struct BridgeError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
