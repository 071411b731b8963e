// SPDX-License-Identifier: Apache-2.0

/// The namespaces in which a token may write at least some keys.
package struct WriteGrants: Sendable {
    private let namespaces: Set<String>

    /// - Parameter grants: as a server lists them, each `NAMESPACE:RIGHT[:PREFIX]`.
    package init(_ grants: [String]) {
        let parsed = grants.map { $0.split(separator: ":", maxSplits: 2) }
        namespaces = Set(parsed.filter { $0.count > 1 && $0[1] != "r" }.map { String($0[0]) })
    }

    /// Throws unless a source may write both its records and its dead letters.
    ///
    /// - Parameter target: the records' namespace, or nil if it depends on the message.
    package func require(target: String?, letters: String) throws(BridgeError) {
        if namespaces.contains("*") { return }
        for case let name? in [target, letters] where !namespaces.contains(name) {
            throw BridgeError("writing to '\(name)' is forbidden; use a token with \(name):w")
        }
        guard namespaces.contains(where: { $0 != letters && !$0.hasPrefix("_") }) else {
            throw BridgeError("writing records is forbidden; use a token with NAMESPACE:w")
        }
    }
}
