// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// For each scope, the position up to which the change feed has forgotten removals. A reader of the
/// scope with an earlier position may have missed one.
package struct FeedHorizon: Sendable {
    /// The metadata key of the highest position, which is all that releases up to 0.4.0 know.
    package static let key: String = "horizon"
    private static let sharedKey: String = "horizon/*"

    /// This grows with every raise.
    package private(set) var version: Int = 1
    private var byScope: [Scope: (position: FeedPosition, version: Int)] = [:]
    private var highest: FeedPosition
    /// The position that an older release has stored. It applies to every scope.
    private let shared: FeedPosition

    package init(of scopes: [Scope], metadata: (Set<String>) throws -> [String: [UInt8]]) rethrows {
        let keys = Set(scopes.map { "horizon/\($0)" } + [Self.key, Self.sharedKey])
        var stored: [String: FeedPosition] = try metadata(keys).mapValues(Self.position)
        let overall: FeedPosition = stored.removeValue(forKey: Self.key) ?? .beginning
        let scoped: FeedPosition = stored.values.max() ?? .beginning
        highest = max(overall, scoped)
        shared = overall > scoped ? overall : stored[Self.sharedKey] ?? .beginning
        for scope in scopes {
            byScope[scope] = (max(shared, stored["horizon/\(scope)"] ?? .beginning), version)
        }
    }

    package static func position(_ stored: [UInt8]) -> FeedPosition {
        FeedPosition(String(decoding: stored, as: UTF8.self)) ?? .beginning
    }

    /// The horizons that lie beyond a position, and were raised after `seenVersion`. A reader at
    /// the beginning has missed nothing.
    package func past(_ start: FeedPosition, since seenVersion: Int = 0) -> [Scope: FeedPosition] {
        guard start > .beginning, start < highest, seenVersion < version else { return [:] }
        return byScope.compactMapValues {
            $0.position > start && $0.version > seenVersion ? $0.position : nil
        }
    }

    /// Returns the metadata to store, which is empty if no horizon has moved.
    package mutating func raise(to positions: [Scope: FeedPosition]) -> [String: [UInt8]] {
        var changed: [String: FeedPosition] = [:]
        version += 1
        for (scope, position) in positions where position > byScope[scope]?.position ?? .beginning {
            byScope[scope] = (position, version)
            highest = max(highest, position)
            changed["horizon/\(scope)"] = position
            changed[Self.key] = highest
            changed[Self.sharedKey] = shared
        }
        return changed.mapValues { Array($0.description.utf8) }
    }
}
