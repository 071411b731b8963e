// SPDX-License-Identifier: Apache-2.0

/// Tells a benchmark what its own process has used. No decision of a run may depend on it.
package protocol UsageMeter {
    var cpuMicroseconds: Int { get }

    /// The bytes that are allocated now.
    func heapBytes() throws -> Int
}
