// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Keeps the keys in this process's memory out of core dumps.
package enum MemoryDumps {
    /// `PR_SET_DUMPABLE` (prctl(2)).
    private static let setDumpable: CInt = 4

    /// Disables core dumps, and stops other processes of the same user from reading the memory.
    package static func disable() {
        var none = rlimit(rlim_cur: 0, rlim_max: 0)
        setrlimit(__rlimit_resource_t(RLIMIT_CORE.rawValue), &none)
        // The limit does not apply to dumps that the kernel pipes to a collector, so `prctl` is
        // needed too. It is looked up at run time, because Swift imports no variadic C functions.
        typealias Control =
            @convention(c) (CInt, CUnsignedLong, CUnsignedLong, CUnsignedLong, CUnsignedLong)
            -> CInt
        guard let symbol = dlsym(nil, "prctl") else { return }
        _ = unsafeBitCast(symbol, to: Control.self)(setDumpable, 0, 0, 0, 0)
    }
}
