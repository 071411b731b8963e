// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery
internal import Synchronization

/// The name of the SQL function for regular expressions, and its cache of compiled patterns.
enum PatternFunction {
    static let name = "contains_pattern"

    /// Compiling costs far more than matching, and a query uses each of its patterns on every row.
    private static let cache = Mutex<[[UInt8]: Pattern]>([:])
    private static let cacheCapacity = 64

    static func pattern(_ text: String) throws -> Pattern {
        let key = Array(text.utf8)
        if let known = cache.withLock({ $0[key] }) { return known }
        let pattern = try Pattern(text)
        cache.withLock { cache in
            if cache.count >= cacheCapacity, let evicted = cache.keys.randomElement() {
                cache[evicted] = nil
            }
            cache[key] = pattern
        }
        return pattern
    }
}
