// SPDX-License-Identifier: Apache-2.0

/// The work that validation may still do. Steps are counted, not timed, so all servers agree.
package struct SchemaBudget: Sendable {
    /// Validation stopped without a verdict.
    enum Exhausted: Error { case steps, depth }

    /// The steps for the values of one request.
    static let stepsMax = 2_000_000
    /// The deepest nesting of subschemas and references during validation.
    static let depthMax = 256
    /// How many bytes can be parsed, hashed or compared in one step.
    private static let bytesPerStep = 16

    package private(set) var spent: Int

    package init(spent: Int = 0) { self.spent = spent }

    mutating func spend(_ count: Int = 1) throws(Exhausted) {
        guard count <= Self.stepsMax - spent else { throw .steps }
        spent += count
    }

    mutating func spend(bytes: Int) throws(Exhausted) { try spend(bytes / Self.bytesPerStep) }
}
