// SPDX-License-Identifier: Apache-2.0

/// Maps byte prefixes to ids. Finding all prefixes of a key takes one lookup per distinct length.
package struct PrefixTable: Sendable {
    /// Callers truncate prefixes to this length. That bounds hashing and only adds false positives.
    package static let bytesMax: Int = 64

    private var byLength: [Int: [ArraySlice<UInt8>: Set<Int>]] = [:]

    package init() {}

    package var isEmpty: Bool { byLength.isEmpty }
    package var all: [Int] { byLength.values.flatMap { $0.values.joined() } }

    func count(at prefix: [UInt8]) -> Int { byLength[prefix.count]?[prefix[...]]?.count ?? 0 }

    package mutating func insert(_ id: Int, at prefix: [UInt8]) {
        byLength[prefix.count, default: [:]][prefix[...], default: []].insert(id)
    }

    package mutating func remove(_ id: Int, at prefix: [UInt8]) {
        byLength[prefix.count]?[prefix[...]]?.remove(id)
        if count(at: prefix) == 0 { byLength[prefix.count]?[prefix[...]] = nil }
        if byLength[prefix.count]?.isEmpty == true { byLength[prefix.count] = nil }
    }

    package func collect(matching key: [UInt8], into found: inout Set<Int>) {
        for (length, prefixes) in byLength where length <= key.count {
            if let ids = prefixes[key[..<length]] { found.formUnion(ids) }
        }
    }
}
