// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation

/// Makes the iteration order of every `Set` and `Dictionary` depend on its history alone.
///
/// Swift normally seeds that order from the process and from the collection's address. The store
/// writes rows in such orders, so its pages would differ between two runs of a seed, and the same
/// bit flip would hit other data. The runtime reads the variable only when the process starts.
enum DeterministicHashing {
    private static let variable = "SWIFT_DETERMINISTIC_HASHING"

    /// Executes this program again with the variable set. A value set by the caller is kept.
    static func enable() throws {
        guard getenv(variable) == nil else { return }
        setenv(variable, "1", 1)
        execv("/proc/self/exe", CommandLine.unsafeArgv)
        let cause = String(cString: strerror(errno))
        throw ValidationError("cannot restart with \(variable)=1 (\(cause)); set it yourself")
    }
}
