// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Notices that the process has run out of file descriptors. Its open links keep working then, so
/// nothing else shows that it turns every new client away.
struct DescriptorWatch {
    /// A shortage needs this many failed probes, because one may be due to a burst of connections.
    private static let failuresMax: Int = 3

    private var failures: Int = 0
    /// At the limit a descriptor is free now and then, so one success does not end the shortage.
    private(set) var isExhausted: Bool = false

    /// Whether a descriptor can be allocated now. The test does not touch a disk.
    static func probe() -> Bool {
        let type = CInt(SOCK_DGRAM.rawValue) | CInt(SOCK_CLOEXEC.rawValue)
        let descriptor: CInt = socket(AF_UNIX, type, 0)
        guard descriptor >= 0 else { return errno != EMFILE && errno != ENFILE }
        close(descriptor)
        return true
    }

    /// - Returns: whether `isExhausted` has changed.
    mutating func note(isAvailable: Bool) -> Bool {
        let before: Bool = isExhausted
        failures = isAvailable ? max(failures - 1, 0) : min(failures + 1, Self.failuresMax)
        isExhausted = failures == Self.failuresMax || (before && failures > 0)
        return isExhausted != before
    }
}
