// SPDX-License-Identifier: Apache-2.0

import MeshBasics
import MeshClient
import MeshCore
import MeshCrypto
import MeshTrust

/// What a key directory holds, and how that compares with a server.
struct KeysReport: Encodable {
    let directory: String
    let mesh: String
    let meshId: String
    let version: Int
    let createdMs: UInt64
    /// The documents on which retired keys' signatures remain valid; nil before any rotation.
    let retiredSignatures: Int?
    let rootThreshold: Int
    let rootKeys: Int
    let rootKeysHeld: Int
    private var secretEpoch: UInt32?
    private var keyFiles: [String: String] = [:]
    private var serverVersion: Int?
    private var serverSecretEpoch: UInt32?
    /// Why `secret`, `enrol`, `revoke` or `server` could not be read.
    private var errors: [String: String] = [:]
    private var problems: [String] = []

    init(_ folder: KeyDirectory, _ connection: Connection) async throws {
        let root: RootDocument = try folder.root()
        let current = root.current
        directory = folder.path
        mesh = root.name
        meshId = root.meshID.description
        version = Int(clamping: root.version)
        createdMs = current.created
        retiredSignatures = root.versions.count == 1 ? nil : root.allowlist.count
        rootThreshold = Int(current.threshold)
        rootKeys = current.rootKeys.count
        rootKeysHeld = try folder.signingKeys("root-").count {
            current.rootKeys.contains($0.publicKey.id)
        }
        do { secretEpoch = try folder.secrets(of: root).newest.epoch } catch {
            errors["secret"] = Failure.message(of: error)
        }
        for (role, keys) in [("enrol", current.enrolKeys), ("revoke", current.revokeKeys)] {
            do { keyFiles[role] = try folder.key(role, among: keys).file } catch {
                errors[role] = Failure.message(of: error)
            }
        }
        do { try await compare(root, with: connection.client()) } catch {
            errors["server"] = "unknown: \(Failure.message(of: error))"
        }
    }

    private mutating func compare(_ root: RootDocument, with client: NodeClient) async throws {
        let view = try await client.minimalRoot()
        guard view.meshId == meshId else {
            errors["server"] = "belongs to another mesh, '\(view.name)'"
            return
        }
        serverVersion = Int(clamping: view.version)
        serverSecretEpoch = view.secretEpoch
        if let problem = RootComparison(root, view).problem(of: root, in: directory) {
            problems.append(problem)
        }
        if let secretEpoch, secretEpoch < view.secretEpoch {
            problems.append(
                SecretHistory.problem(in: directory, epoch: secretEpoch, served: view.secretEpoch))
        }
    }

    func show() {
        func line(_ name: String, _ text: String) {
            Console.line("\(name):".padded(to: 10) + (errors[name] ?? text))
        }
        let documents: String? = retiredSignatures.map { Console.count($0, "document") }
        line("mesh", "\(mesh) (\(meshId))")
        line("version", "\(version), created \(Console.date(createdMs))")
        line("retired", documents.map { "their signatures remain valid on \($0)" } ?? "none")
        line("secret", "epoch \(secretEpoch ?? 0)")
        line(
            "root",
            "\(rootThreshold) of \(rootKeys) must sign; \(rootKeysHeld) found in \(directory)")
        for role in ["enrol", "revoke"] { line(role, "\(directory)/\(keyFiles[role] ?? "")") }
        line("server", "version \(serverVersion ?? 0), secret epoch \(serverSecretEpoch ?? 0)")
        for problem in problems { Console.line("! \(problem)") }
    }
}
