// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshCore
import MeshCrypto
import MeshTrust

struct KeysMerge: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "merge", abstract: "Rejoin a mesh that two key rotations have split.",
        discussion: """
            Use the key directory of one rotation and a server that has the other. The directory's \
            branch of the root document is abandoned for a version that the servers of both \
            branches accept. It retires every key that either rotation retired, and keeps every \
            document that either kept. The directory must hold the root keys of both branches.

            Example:
              meshctl keys merge --keys ./copy
            """)

    @OptionGroup var keys: KeysOption
    @Option(repeating: "the mesh's name") var consent: Consent
    @OptionGroup var connection: Connection

    func run() async throws {
        try Sodium.start()
        let folder: KeyDirectory = try keys.folder(for: connection)
        let client: NodeClient = try connection.client()
        let own: RootDocument = try folder.root()
        let comparison = RootComparison(own, try await client.root())
        guard case .split(let served) = comparison else {
            if let problem = comparison.problem(of: own, in: folder.path) {
                throw Failure("\(problem); nothing was done")
            }
            return Console.report(
                "the server has the root document of \(folder.path); nothing was signed")
        }
        guard served.hasAllowlist else {
            throw Failure(
                "the server lacks the retained signatures of its root document; use another server")
        }
        let merged: RootDocument
        do {
            merged = try served.merging(
                own, created: SigningClock.now, signers: try folder.signingKeys("root-"))
        } catch TrustError.badThreshold {
            throw Failure(
                "\(folder.path) lacks root keys of one branch; copy them there as root-*.key, without overwriting any"
            )
        }
        showRotations(of: served, missingFrom: own, at: "the server")
        showRotations(of: own, missingFrom: served, at: folder.path)
        Console.line("! a document that only one branch has excluded becomes valid again")
        try consent.require(own.name, to: "accept all of these rotations as yours")
        try folder.write(merged)
        try await client.install(merged, within: connection.timeout)
        Console.report("in every copy of the key directory, run: meshctl keys refresh")
    }

    private func showRotations(
        of root: RootDocument, missingFrom other: RootDocument, at place: String
    ) {
        let branch = root.versions.dropFirst(root.commonVersionCount(with: other) - 1)
        for (old, new) in zip(branch, branch.dropFirst()) {
            let roles: [String?] = [
                old.rootKeys == new.rootKeys ? nil : "root",
                old.enrolKeys == new.enrolKeys ? nil : "enrol",
                old.revokeKeys == new.revokeKeys ? nil : "revoke",
            ]
            Console.line(
                "\(place): version \(new.number), \(Console.date(new.created)), rotated \(roles.compactMap { $0 }.joined(separator: ", "))"
            )
        }
    }
}
