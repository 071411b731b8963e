// SPDX-License-Identifier: Apache-2.0

import MeshClient
import MeshCore
import MeshTrust

/// Compares the operator's root document (the versioned list of trusted keys) with a server's.
enum RootComparison {
    case same
    /// The server has a later version, with a valid chain of signatures from the directory's.
    case outdated(RootDocument)
    /// The server has not received the directory's latest version.
    case unsent(serverVersion: UInt32)
    /// The server is on another branch, because two rotations had the same predecessor.
    case split(RootDocument)
    /// The server's document is of another mesh, or invalid.
    case unrelated(reason: String)

    init(_ own: RootDocument, _ view: RootView) {
        guard view.meshId == own.meshID.description else {
            self = .unrelated(reason: "the server belongs to another mesh, '\(view.name)'")
            return
        }
        guard let served = Self.verified(view, mesh: own.meshID) else {
            self = .unrelated(reason: "the server's root document failed verification")
            return
        }
        if !own.includes(served), !served.includes(own) {
            self = .split(served)
        } else if served.version > own.version {
            self = .outdated(served)
        } else {
            self = served.version == own.version ? .same : .unsent(serverVersion: served.version)
        }
    }

    /// Decodes and verifies the server's document. A new server may not have its allowlist yet.
    static func verified(_ view: RootView, mesh: MeshID?) -> RootDocument? {
        var reader = WireReader(Hex.decode(view.document) ?? [])
        guard let chain = try? reader.long("root document", limit: RootDocument.chainBytesMax),
            let list = try? reader.long("retained signatures", limit: Allowlist.countMax * 32),
            let root = try? RootDocument(
                decoding: chain, allowlist: Allowlist(decoding: list), of: mesh),
            root.version == view.version
        else { return nil }
        return root
    }

    static func splitProblem(_ own: RootDocument, _ served: RootDocument) -> String {
        "version \(own.commonVersionCount(with: served) + 1) of the root document differs between the server and the key directory (run: meshctl keys merge)"
    }

    /// The difference and its remedy; nil if there is none.
    func problem(of own: RootDocument, in path: String) -> String? {
        switch self {
        case .same: nil
        case .outdated(let served):
            "\(path) is outdated: it has version \(own.version) of the root document, and the server has version \(served.version) (run: meshctl keys refresh)"
        case .unsent(let version):
            "the server has version \(version) of the root document, but \(path) has version \(own.version) (run: meshctl keys send)"
        case .split(let served): Self.splitProblem(own, served)
        case .unrelated(let reason): reason
        }
    }
}
