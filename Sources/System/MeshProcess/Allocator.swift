// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc

/// Tunes glibc's allocator, so that a server returns memory after a burst of load.
///
/// By default, glibc keeps eight arenas per core and serves ever larger blocks from them instead of
/// using `mmap`. Those arenas stay fragmented. Other C libraries are left alone.
package enum Allocator {
    // Parameters of mallopt(3), which Swift does not import.
    private static let trimThreshold: CInt = -1
    private static let topPad: CInt = -2
    private static let mmapThreshold: CInt = -3
    private static let arenaMax: CInt = -8

    /// Larger blocks use `mmap`, and return to the system as soon as they are freed. Link messages
    /// and batches are smaller, because each new mapping costs a fault for every page.
    private static let largeByteCount: CInt = 2 << 20
    /// A heap keeps this much free. With less, each large batch faults its memory in again.
    private static let spareByteCount: CInt = 2 << 20
    /// A heap shrinks once this much is free at its end.
    private static let trimByteCount: CInt = 16 << 20

    /// Call this before any other thread starts.
    package static func configure() {
        typealias Option = @convention(c) (CInt, CInt) -> CInt
        guard let option = function("mallopt", as: Option.self) else { return }
        _ = option(mmapThreshold, largeByteCount)
        _ = option(topPad, spareByteCount)
        _ = option(trimThreshold, trimByteCount)
        _ = option(arenaMax, CInt(clamping: ProcessInfo.processInfo.activeProcessorCount))
    }

    /// Gives free memory back to the system.
    package static func trim() {
        typealias Trim = @convention(c) (Int) -> CInt
        _ = function("malloc_trim", as: Trim.self)?(0)
    }

    private static func function<Function>(_ name: String, as _: Function.Type) -> Function? {
        dlsym(nil, name).map { unsafeBitCast($0, to: Function.self) }
    }
}
