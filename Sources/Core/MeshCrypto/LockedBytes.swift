// SPDX-License-Identifier: Apache-2.0

internal import CSodium

/// Memory for a secret, which is wiped on deallocation.
///
/// With `isGuarded`, it comes from `sodium_malloc`: it is never swapped out and has guard pages.
/// That costs four of a process's 65,530 mappings per key, which suits a server but not a
/// simulation with many keys. If the system forbids locking memory, the other protections remain.
final class LockedBytes: Sendable {
    /// The pointer, as an integer. The memory is written only in `init`, so sharing it is safe.
    private let address: UInt
    private let count: Int
    private let isGuarded: Bool

    /// - Parameter fill: writes the secret into `count` zeroed bytes.
    init(count: Int, isGuarded: Bool, _ fill: (UnsafeMutablePointer<UInt8>) -> Void) {
        precondition(sodium_init() >= 0, "libsodium failed to initialise")
        let guarded = isGuarded ? sodium_malloc(count) : nil
        let base = guarded ?? .allocate(byteCount: count, alignment: 16)
        sodium_memzero(base, count)
        fill(base.bindMemory(to: UInt8.self, capacity: count))
        if guarded != nil { sodium_mprotect_readonly(base) }
        address = UInt(bitPattern: base)
        self.count = count
        self.isGuarded = guarded != nil
    }

    deinit {
        guard let base = UnsafeMutableRawPointer(bitPattern: address) else { return }
        if isGuarded { return sodium_free(base) }
        sodium_memzero(base, count)
        base.deallocate()
    }

    func withBytes<T>(_ body: (UnsafePointer<UInt8>) -> T) -> T {
        guard let base = UnsafeRawPointer(bitPattern: address) else {
            preconditionFailure("the secret's address is null")
        }
        return body(base.assumingMemoryBound(to: UInt8.self))
    }
}
