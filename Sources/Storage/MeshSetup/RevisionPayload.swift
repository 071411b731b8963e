// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshContent
internal import MeshCore
package import MeshTrust

/// Reads the entries in which `meshctl fleet apply` records its revisions.
package enum RevisionPayload {
    package static let topic: String = "applied"
    package static let byteCountMax: Int = 64 << 20

    /// Returns the JSON of each entry, oldest first; nil where a part is missing or malformed.
    package static func all(in state: FleetState) -> [[UInt8]?] {
        let heads: [FleetChange] = state.changes.map(\.value)
            .filter { $0.declaration?.topic == topic }
            .sorted { ($0.created, $0.id) < ($1.created, $1.id) }
        return heads.map { read($0.declaration?.values ?? [:], in: state) }
    }

    private static func read(_ head: [String: String], in state: FleetState) -> [UInt8]? {
        guard let id = head["id"], var text = head["data"], let size = Int(head["size"] ?? ""),
            (1...byteCountMax).contains(size)
        else { return nil }
        for index in 1... {
            guard let piece = state.declared("\(topic)-\(id)-\(index)", for: .fleet)["data"] else {
                break
            }
            text += piece
        }
        guard let packed = Data(base64Encoded: text) else { return nil }
        return DeltaCodec.apply(Array(packed), to: [], byteCount: size)
    }
}
