// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Mesh

/// Passes the store's encryption key across the `exec` of a restart. It uses a pipe, whose buffer
/// is kernel memory and is never swapped out.
enum KeyHandover {
    /// This name avoids the prefix `MESH_`, which is reserved for settings.
    private static let variable = "HOLDFAST_KEY_DESCRIPTOR"
    private static let byteCount = 32

    static func store(_ key: UnlockedKey) {
        var ends: [CInt] = [-1, -1]
        guard pipe(&ends) == 0 else { return }
        let bytes = key.bytes
        _ = write(ends[1], bytes, bytes.count)
        close(ends[1])
        setenv(variable, "\(ends[0])", 1)
    }

    static func take() -> UnlockedKey? {
        guard let text = ProcessInfo.processInfo.environment[variable] else { return nil }
        unsetenv(variable)
        guard let descriptor = CInt(text) else { return nil }
        var bytes = [UInt8](repeating: 0, count: byteCount)
        let count = read(descriptor, &bytes, byteCount)
        close(descriptor)
        return count == byteCount ? UnlockedKey(bytes) : nil
    }
}
