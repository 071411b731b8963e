// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// The layout of a development mesh: node 1's data directory, with the keys and other nodes inside.
package struct DevDirectory: Hashable, Sendable {
    package static let nodesMax: Int = 9

    package let path: String

    package init(_ path: String) { self.path = path }

    package var keys: String { path + "/keys" }

    /// The file that distinguishes this from the data directory of a real server.
    package var marker: String { path + "/development" }

    /// Whether `meshd --dev` created the directory.
    package var exists: Bool { FileManager.default.fileExists(atPath: marker) }

    /// The name of a node, counted from 1.
    package static func name(of node: Int) -> String { "dev-\(node)" }

    /// The data directory of a node, counted from 1.
    package func data(of node: Int) -> String {
        node == 1 ? path : "\(path)/\(Self.name(of: node))"
    }

    /// The data directory of the first node that is running.
    package var runningNode: String? {
        (1...Self.nodesMax).map(data).first { ServerClaim.exists(on: $0) }
    }
}
