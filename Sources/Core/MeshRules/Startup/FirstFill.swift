// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How far a database that began empty has got with its first copy of the mesh's records.
///
/// The progress is saved, so a filled scope stays filled. `CatchUp` advances it.
package struct FirstFill: Equatable, Sendable {
    /// Earlier releases write only this line, and may keep it while the server works normally.
    private static let firstLine: String = "new"
    private static let pendingLine: String = "filling"
    private static let overLine: String = "filled"

    package static let over: FirstFill = FirstFill(isOver: true, hasMetCentre: true)
    package static let beginning: FirstFill = FirstFill(isOver: false, hasMetCentre: false)

    package internal(set) var isOver: Bool
    /// False while no policies have arrived, from the centre or through a neighbour.
    package internal(set) var hasMetCentre: Bool
    var filled: Set<Scope> = []

    /// Whether a record that is absent from a scope may only have yet to arrive.
    package func isPending(_ scope: Scope) -> Bool { !isOver && !filled.contains(scope) }
}

extension FirstFill {
    /// Returns nil if the marker is that of a restored database.
    package init?(marker: [UInt8], hasPolicies: Bool = false) {
        let lines: [Substring] = String(decoding: marker, as: UTF8.self).split(separator: "\n")
        guard lines.first == Self.firstLine[...] else { return nil }
        let isOver: Bool = lines.count == 1 ? hasPolicies : lines.last == Self.overLine[...]
        self = isOver ? .over : .beginning
        filled = Set(lines.compactMap { Scope($0) })
    }

    /// The content of the file that marks a database as catching up.
    package var marker: [UInt8] {
        let progress: [String] =
            isOver ? [Self.overLine] : [Self.pendingLine] + filled.sorted().map(\.description)
        return ([Self.firstLine] + progress).flatMap { Array("\($0)\n".utf8) }
    }
}
