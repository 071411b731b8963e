// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshContent
import MeshCore
import MeshCrypto
import MeshSetup
import MeshTrust

/// One run of `fleet apply` that changed the mesh, or what the fleet file owns in it.
struct FleetRevision: Codable {
    static let planLinesMax: Int = 200

    let id: String
    let timeMs: UInt64
    let author: String
    /// A hash of the host's name and the key directory's path.
    let origin: String
    /// A hash of the fleet file.
    let file: String
    let changeCount: Int
    /// The first lines of the plan. Warnings may quote a record, so they are not stored.
    var plan: [String]
    var isComplete: Bool = false

    /// Returns a short hash of some texts.
    static func hash(_ texts: [String]) -> String {
        String(Blake2b.hash(Array(texts.joined(separator: "\n").utf8)).description.prefix(12))
    }
}

/// The start or the end of a revision, which is stored as signed declarations.
///
/// All entries share one register, so a server refuses one whose signer missed another. The
/// compressed JSON of a large entry continues in registers of its own.
struct RevisionEntry: Codable {
    static let topic: String = RevisionPayload.topic
    static let register: FleetChange.Setting = part(topic, [:])
    private static let partLength: Int = 3800

    let revision: FleetRevision
    /// At the start, what the file newly declares. At the end, what it no longer owns.
    let names: [String]

    /// Returns the declarations in the order in which they must be sent.
    func settings() throws -> [FleetChange.Setting] {
        let json: [UInt8] = Array(try MeshJSON.encode(self))
        guard json.count <= RevisionPayload.byteCountMax,
            let packed = DeltaCodec.patch(from: [], to: json, limit: json.count + 1024)
        else { throw Failure("the revision is too large to record") }
        let text: [UInt8] = Array(Data(packed).base64EncodedString().utf8)
        let pieces: [String] = text.chunks(of: Self.partLength).map {
            String(decoding: $0, as: UTF8.self)
        }
        let id: String = FleetRevision.hash(pieces)
        let rest: [FleetChange.Setting] = pieces.indices.dropFirst().map {
            Self.part("\(Self.topic)-\(id)-\($0)", ["data": pieces[$0]])
        }
        let head: [String: String] = ["id": id, "size": "\(json.count)", "data": pieces[0]]
        return rest + [Self.part(Self.topic, head)]
    }

    /// Returns the entries, oldest first; nil for one that is unreadable.
    static func all(in state: FleetState) -> [RevisionEntry?] {
        RevisionPayload.all(in: state).map { json in
            json.flatMap { try? MeshJSON.decode(RevisionEntry.self, from: Data($0)) }
        }
    }

    private static func part(_ topic: String, _ values: [String: String]) -> FleetChange.Setting {
        .declaration(Declaration(topic: topic, subject: .fleet, values: values))
    }
}

extension FleetChange {
    var isPartOfRevision: Bool { declaration?.topic.hasPrefix(RevisionEntry.topic) == true }
}
